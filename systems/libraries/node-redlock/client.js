// Holds a lock inside `using`, which extends it in the background and aborts a signal when it is lost.
"use strict";

// @ts-expect-error The package does not export its types.
const { default: Redlock, ExecutionError, ResourceLockedError } = require("redlock");
const { Redis } = require("ioredis");
const schism = require("./schism");

/** @type {Redis[] | undefined} The connections, which all workers share. */
let servers;

class Client {
  /** @type {(() => Promise<unknown>) | undefined} Ends the routine, and waits for the library's release. */
  leave;
  /** Whether a request of this operation had an error. The library counts that as a refusal. */
  hadError = false;

  /**
   * @param {string[]} addresses
   * @param {number} ttlMs
   */
  constructor(addresses, ttlMs) {
    servers ??= addresses.map((address) => new Redis(address).on("error", (error) => console.error(`${error}`)));
    // With its jitter, a waiter sleeps for a twentieth to a tenth of the lease.
    const retryDelay = 0.075 * Math.max(ttlMs, 1000);
    this.redlock = new Redlock(servers, { retryDelay, retryJitter: retryDelay / 3, automaticExtensionThreshold: ttlMs / 4 });
    this.redlock.on("error", (/** @type {Error} */ error) => (this.hadError ||= !(error instanceof ResourceLockedError)));
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<void>}
   */
  async invoke(op) {
    this.hadError = false;
    try {
      await (op.f === "acquire" ? this.acquire(op) : this.release());
    } catch (error) {
      if (this.hadError || !(error instanceof ExecutionError)) throw error;
      throw new schism.Fail(op.f === "acquire" ? "held" : "not-held");
    }
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<void>}
   */
  acquire(op) {
    // Only `conversation` releases every lost lock. Elsewhere the last routine may still be running.
    this.release().catch(() => {});
    const retryCount = Math.ceil(op.waitMs / this.redlock.settings.retryDelay);
    return new Promise((grant, refuse) => {
      /** @type {Promise<unknown>} */
      const using = this.redlock.using([op.key], op.value.ttl_ms, { retryCount }, (/** @type {AbortSignal} */ signal) => {
        if (signal.aborted) op.lost();
        signal.addEventListener("abort", () => op.lost());
        grant();
        return new Promise((end) => {
          this.leave = () => {
            end(null);
            return using;
          };
        });
      });
      using.catch(refuse);
    });
  }

  /**
   * `using` releases only once. If that fails, the lock expires.
   * @returns {Promise<void>}
   */
  async release() {
    const { leave } = this;
    if (!leave) throw new schism.Fail("not-held");
    this.leave = undefined;
    await leave();
  }
}

schism.serve(["acquire", "release"], (nodes, hello) => new Client(Object.values(nodes), hello.params.ttl_ms), {
  acquire: "waits",
  loss: "signals",
});
