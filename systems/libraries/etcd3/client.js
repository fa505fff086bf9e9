// The Lock keeps its lease alive in the background. It has no signal for a loss, so `renew` asks the server.
"use strict";

const { Etcd3, EtcdLockFailedError } = require("etcd3");
const schism = require("./schism");

class Client {
  /** @type {import("etcd3").Lock | undefined} */
  lock;

  /** @param {string} address */
  constructor(address) {
    this.etcd = new Etcd3({ hosts: `http://${address}` });
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<unknown>}
   */
  async invoke(op) {
    if (op.f === "acquire") return this.acquire(op);
    if (!this.lock) throw new schism.Fail("not-held");
    if (op.f === "renew") {
      const { kvs } = await this.etcd.get(op.key).exec();
      if (kvs[0]?.lease !== (await this.lock.leaseId())) throw new schism.Fail("not-held");
    } else {
      await this.lock.release();
      this.lock = undefined;
    }
    return null;
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<{ttl_ms: number}>}
   */
  async acquire(op) {
    const seconds = Math.ceil(op.value.ttl_ms / 1000);
    try {
      this.lock = await this.etcd.lock(op.key).ttl(seconds).acquire();
    } catch (error) {
      throw error instanceof EtcdLockFailedError ? new schism.Fail("held") : error;
    }
    return { ttl_ms: seconds * 1000 };
  }
}

schism.serve(["acquire", "renew", "release"], (nodes) => new Client(nodes.n1), { renews: "background" });
