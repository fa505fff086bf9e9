// A client of conclave's HTTP API.
"use strict";

const { once } = require("node:events");
const http = require("node:http");
const { json } = require("node:stream/consumers");
const schism = require("./schism");

class Client {
  /** @type {Map<string, {key: string, session: number, token: number}>} */
  leases = new Map();

  /** @param {Record<string, string>} nodes */
  constructor(nodes) {
    this.nodes = nodes;
  }

  /**
   * Sends a request once, on a connection of its own.
   * @param {schism.Op} op
   * @param {string} path
   * @param {object} body
   * @returns {Promise<any>}
   */
  async ask(op, path, body = {}) {
    const options = { method: "POST", agent: false, signal: op.signal };
    const request = http.request(`http://${this.nodes[op.node]}${path}`, options).end(JSON.stringify(body));
    request.on("error", () => {}); // an error after the response has begun also ends its body
    const [response] = await once(request, "response").catch((error) => {
      throw error.syscall === "connect" ? new schism.Fail("unreachable") : error;
    });
    /** @type {any} */
    const answer = await json(response);
    if (response.statusCode === 200) return answer;
    if (op.f !== "acquire" && ["no-session", "not-holder"].includes(answer.error)) throw new schism.Fail("not-held");
    throw answer.definite ? new schism.Fail(answer.error) : new Error(answer.error);
  }

  /**
   * @param {schism.Op} op
   * @returns {Promise<unknown>}
   */
  async invoke(op) {
    const { key, value } = op;
    const lease = this.leases.get(key);
    switch (op.f) {
      case "read":
        return (await this.ask(op, "/kv/get", { key })).value;
      case "write":
        await this.ask(op, "/kv/put", { key, value });
        return value;
      case "cas":
        await this.ask(op, "/kv/cas", { key, old: value[0], new: value[1] });
        return value;
      case "acquire": {
        const { session } = await this.ask(op, "/session/open", { ttl_ms: value.ttl_ms });
        const { token } = await this.ask(op, "/lock/acquire", { key, session });
        this.leases.set(key, { key, session, token });
        return { token };
      }
      case "renew":
        if (!lease) throw new schism.Fail("not-held");
        await this.ask(op, "/session/renew", { session: lease.session });
        return null;
      case "release":
        if (!lease) throw new schism.Fail("not-held");
        await this.ask(op, "/lock/release", lease);
        this.leases.delete(key);
        return null;
      case "status": {
        const { leader, term } = await this.ask(op, "/status");
        return { leader, term };
      }
      case "replica-state": {
        const dump = await this.ask(op, "/dump");
        return { position: dump.applied, state: dump.kv };
      }
      default:
        throw new schism.Fail(`unknown-function: ${op.f}`);
    }
  }
}

schism.serve(["read", "write", "cas", "acquire", "renew", "release", "status", "replica-state"], (nodes) => new Client(nodes));
