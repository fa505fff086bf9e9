// The Mutex refreshes its lock in the background, and calls `onLockLost` when it is lost.
"use strict";

const { Redis } = require("ioredis");
const { Mutex } = require("redis-semaphore");
const schism = require("./schism");

class Client {
  /** @type {Mutex | undefined} */
  mutex;

  /** @param {string} address */
  constructor(address) {
    this.redis = new Redis(address).on("error", (error) => console.error(`${error}`));
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<void>}
   */
  async invoke(op) {
    if (op.f === "acquire") return this.acquire(op);
    if (!this.mutex?.isAcquired) throw new schism.Fail("not-held");
    return this.mutex.release();
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<void>}
   */
  async acquire(op) {
    const lockTimeout = op.value.ttl_ms;
    const limit = op.waitMs ? { acquireTimeout: op.waitMs, retryInterval: Math.max(lockTimeout / 10, 50) } : { acquireAttemptsLimit: 1 };
    const mutex = new Mutex(this.redis, op.key, { lockTimeout, ...limit, onLockLost: () => op.lost() });
    if (!(await mutex.tryAcquire())) throw new schism.Fail("held");
    this.mutex = mutex;
  }
}

schism.serve(["acquire", "release"], (nodes) => new Client(nodes.n1), { acquire: "waits", loss: "signals" });
