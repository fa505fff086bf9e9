// Locks with redis-semaphore's Mutex, which refreshes them in the background.
"use strict";

const { Redis } = require("ioredis");
const { Mutex } = require("redis-semaphore");
const schism = require("./schism");

class Client {
  /** @type {Map<string, Mutex>} */
  mutexes = new Map();

  /** @param {string} address */
  constructor(address) {
    // By default ioredis resends an unanswered command, and a repeated acquisition would meet its own lock.
    this.redis = new Redis(address, { maxRetriesPerRequest: 0, autoResendUnfulfilledCommands: false });
    this.redis.on("error", (error) => console.error(`${error}`));
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<unknown>}
   */
  async invoke(op) {
    if (op.f === "acquire") return this.acquire(op);
    const mutex = this.mutexes.get(op.key);
    if (!mutex) throw new schism.Fail("not-held");
    if (op.f === "renew") return { ttl_ms: await this.remainingMs(op.key, mutex) };
    this.mutexes.delete(op.key);
    // The library ignores a lock that it no longer has.
    await this.remainingMs(op.key, mutex).finally(() => mutex.release());
    return null;
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<null>}
   */
  async acquire(op) {
    const onLockLost = () => op.tell("lost");
    const mutex = new Mutex(this.redis, op.key, { lockTimeout: op.value.ttl_ms, acquireAttemptsLimit: 1, onLockLost });
    if (!(await mutex.tryAcquire())) throw new schism.Fail("held");
    this.mutexes.set(op.key, mutex);
    return null;
  }

  /**
   * The rest of the lease, according to the server.
   * @param {string} key
   * @param {Mutex} mutex
   * @returns {Promise<number>}
   */
  async remainingMs(key, mutex) {
    const script = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('pttl', KEYS[1]) or 0";
    const remaining = Number(await this.redis.eval(script, 1, `mutex:${key}`, mutex.identifier));
    if (remaining <= 0 || !mutex.isAcquired) throw new schism.Fail("not-held");
    return remaining;
  }
}

schism.serve(["acquire", "renew", "release"], (nodes) => new Client(nodes.n1), { renews: "background" });
