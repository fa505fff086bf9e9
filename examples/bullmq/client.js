// The workload `queue` with BullMQ's Queue and Worker.
"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const schism = require("./schism");

/** A job that no operation takes within this time fails, and BullMQ delivers it again. */
const OFFER_MS = 1000;
const DEQUEUE_MS = 200;
const POLL_MS = 20;
const UNLIMITED = 1e6;

/** The one producer and the one worker of this process. */
class Jobs {
  /** @type {Map<() => void, number>} The messages on offer, by the function that acknowledges each. */
  offers = new Map();

  /**
   * @param {string} address
   * @param {number} lockMs
   */
  constructor(address, lockMs) {
    const [host, port] = address.split(":");
    const connection = { host, port: Number(port) };
    const options = { connection, concurrency: 500, lockDuration: lockMs, stalledInterval: lockMs / 2, maxStalledCount: UNLIMITED };
    // ioredis resends unanswered commands. That stays on here: the queue promises only at-least-once delivery,
    // and no error of the library is reported as a definite failure.
    this.queue = new Queue("jobs", { connection });
    this.worker = new Worker("jobs", (job) => this.offer(job.data), options);
    this.queue.on("error", (error) => console.error(`queue: ${error}`));
    this.worker.on("error", (error) => console.error(`worker: ${error}`));
  }

  /**
   * @param {{message: number}} data
   * @returns {Promise<void>}
   */
  offer({ message }) {
    return new Promise((acknowledge, refuse) => {
      this.offers.set(acknowledge, message);
      setTimeout(() => this.offers.delete(acknowledge) && refuse(new Error("no consumer")), OFFER_MS);
    });
  }

  /**
   * @param {number} most
   * @returns {number[]}
   */
  take(most) {
    return [...this.offers].slice(0, most).map(([acknowledge, message]) => {
      this.offers.delete(acknowledge);
      acknowledge();
      return message;
    });
  }
}

class Client {
  /** @type {number[]} What a drain has taken. If it times out, the next one returns this too. */
  drained = [];

  /** @param {Jobs} jobs */
  constructor(jobs) {
    this.jobs = jobs;
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<unknown>}
   */
  async invoke(op) {
    if (op.f === "dequeue") return this.dequeue();
    if (op.f === "drain") return this.drain(op.signal);
    await this.jobs.queue.add("job", { message: op.value }, { attempts: UNLIMITED });
    return op.value;
  }

  /** @returns {Promise<number>} */
  async dequeue() {
    for (let waited = 0; waited < DEQUEUE_MS; waited += POLL_MS) {
      const [message] = this.jobs.take(1);
      if (message !== undefined) return message;
      await sleep(POLL_MS);
    }
    throw new schism.Fail("no-message");
  }

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<number[]>}
   */
  async drain(signal) {
    for (;;) {
      const remaining = await this.jobs.queue.getJobCountByTypes("waiting", "active", "delayed");
      signal.throwIfAborted();
      if (remaining === 0) return this.drained.splice(0);
      this.drained.push(...this.jobs.take(Infinity));
      await sleep(POLL_MS);
    }
  }
}

/** @type {Jobs | undefined} */
let jobs;
schism.serve(
  ["enqueue", "dequeue", "drain"],
  (nodes, hello) => new Client((jobs ??= new Jobs(nodes.n1, hello.params.redeliver_after_ms))),
  { keepBlocked: true },
);
