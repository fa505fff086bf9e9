// The client protocol of schism, for clients in Node.js (`schism docs client-protocol`).
"use strict";

const readline = require("node:readline");
const { version } = require("./package.json");

/**
 * @typedef {object} Hello The harness's handshake.
 * @property {number} protocol
 * @property {string} system
 * @property {string} workload
 * @property {{id: string, addr: string}[]} nodes
 * @property {number | bigint} seed
 * @property {Record<string, any>} params
 * @property {{addr: string} | undefined} [vault] The protected resource, for a client that is its own holder.
 */

/**
 * @typedef {object} Op An operation: run `f` on `node` with `key` and `value`.
 * @property {string} f
 * @property {string} node
 * @property {string} key
 * @property {any} value Integers beyond 2^53 are BigInts, here and in results.
 * @property {number} process
 * @property {number} timeoutMs The remaining time, at least 1.
 * @property {AbortSignal} signal Aborts when the time is up. Unlike a timer, it does not count a pause of the process.
 * @property {(node?: string, group?: string) => void} servedBy Names the server and the consensus group. Call it before sending.
 * @property {(event: string, value?: unknown) => void} tell Reports an event about the key, such as "lost", at any time.
 * @property {string} variant The way of use to test, one of the `variants` of `serve`.
 * @property {number} waitMs How long an acquire waits for the lock before it fails with "held". With 0 it tries once.
 * @property {() => void} lost Passes on the library's signal that the lock of this acquire is lost, at any time.
 */

/**
 * @typedef {object} Client Runs one worker's operations sequentially. It must never retry a request.
 * @property {(op: Op) => unknown} invoke Returns the result, or a promise of it.
 */

/**
 * @typedef {object} Options
 * @property {"background" | undefined} [renews] Declares that the library keeps leases alive by itself.
 * @property {"checks-owner" | undefined} [release] Declares that a release succeeds only if the client still owns the lock.
 * @property {boolean | undefined} [keepBlocked] Keeps a client that is blocked in a call, even if it never acquired a lock.
 * @property {"waits" | undefined} [acquire] Declares that an acquire waits for the lock, for up to `op.waitMs`.
 * @property {"signals" | undefined} [loss] Declares that the client passes on the library's signal with `op.lost()`, which then decides `renew`.
 * @property {string[] | undefined} [variants] Names ways to use the library. The first is the default.
 */

/** @typedef {{id: number, process: number, thread?: number, f: string, node?: string, key?: string | number, value?: unknown, timeout_ms: number}} Invocation */

/** These have no effect, so their errors are definite failures. The handshake may have another list. */
const READS = ["read", "read-serializable", "final-read", "get", "status"];
/** A library that honors its timeout answers within this much more. */
const GRACE_MS = 500;
/** A waiting worker reads the clock this often; a gap of four slices is a pause of the process. */
const SLICE_MS = 50;
const write = process.stdout.write.bind(process.stdout);
/** @type {Set<unknown>} */
const logged = new Set();

/** The operation did not and will not take effect. Any other error means the outcome is unknown. */
class Fail extends Error {}

/**
 * Parses JSON without rounding large integers, such as fencing tokens.
 * @param {string} line
 * @returns {any}
 */
function parse(line) {
  if (!/\d{16}/.test(line)) return JSON.parse(line);
  const marked = line.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, (token) =>
    /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `{"$bigint":"${token}"}` : token,
  );
  return JSON.parse(marked, (_, value) => (value?.$bigint ? BigInt(value.$bigint) : value));
}

/**
 * @param {object} message
 * @returns {void}
 */
function send(message) {
  const marked = JSON.stringify(message, (_, value) => (typeof value === "bigint" ? { $bigint: `${value}` } : value));
  write(marked.replace(/\{"\$bigint":"(-?\d+)"\}/g, "$1") + "\n");
}

/**
 * The protocol's code for a network error or one of its causes.
 * @param {any} error
 * @returns {string | undefined}
 */
function errorCode(error) {
  for (let depth = 0; error && depth < 10; depth++, error = error.cause) {
    if (/timed?out/i.test(`${error.name} ${error.code}`)) return "timeout";
    if (["ECONNREFUSED", "EHOSTUNREACH", "ENETUNREACH"].includes(error.code)) return "unreachable";
    if (["ECONNRESET", "EPIPE", "UND_ERR_SOCKET"].includes(error.code)) return "connection-lost";
  }
  return undefined;
}

/** An operation's remaining time, which runs only while the process does. */
class Countdown {
  /** @param {number} ms */
  constructor(ms) {
    this.leftMs = ms;
    this.controller = new AbortController();
  }

  /**
   * Whether the promise settles in time.
   * @param {Promise<unknown>} promise
   * @param {number} graceMs
   * @returns {Promise<boolean>}
   */
  wait(promise, graceMs) {
    return new Promise((resolve) => {
      let readAt = performance.now();
      const timer = setInterval(() => {
        const elapsedMs = performance.now() - readAt;
        readAt += elapsedMs;
        if (elapsedMs < 4 * SLICE_MS) this.leftMs -= elapsedMs;
        if (this.leftMs <= 0) this.controller.abort(new DOMException("no answer in time", "TimeoutError"));
        if (this.leftMs + graceMs <= 0) end(false);
      }, SLICE_MS);
      /** @type {(isInTime: boolean) => void} */
      const end = (isInTime) => {
        clearInterval(timer);
        resolve(isInTime);
      };
      Promise.allSettled([promise]).then(() => end(true));
    });
  }
}

/** What the library believes about one acquire. A loss is reported once, between the grant and `end`. */
class Claim {
  isLost = false;
  /** @type {(() => void) | undefined} */
  report;

  /**
   * @param {Op} op
   * @param {any} grant
   * @returns {void}
   */
  grant(op, grant) {
    const token = grant?.token ?? null;
    this.report = () => op.tell("lost", token === null ? null : { token });
    if (this.isLost) this.lose();
  }

  /** @returns {void} */
  lose() {
    this.isLost = true;
    this.report?.();
    this.end();
  }

  /** @returns {void} */
  end() {
    this.report = undefined;
  }
}

/** Owns one client, and never calls it twice at once. */
class Worker {
  /** @type {Client | undefined} */
  client;
  /** @type {Promise<unknown> | undefined} The call that outlasted its timeout, until it returns. */
  blocked;
  /** @type {{key: string, claim: Claim, result: Promise<unknown>, isJoined: boolean} | undefined} That call, if it is an acquire. */
  pending;
  /** @type {Map<string, Claim>} The grants, by key. */
  claims = new Map();
  queue = Promise.resolve();

  /**
   * @param {{can: string[], names: string[], reads: string[], releasesLate: boolean, waits: boolean, signalsLoss: boolean,
   *   variant: string, make: () => Client | Promise<Client>}} setup
   * @param {boolean} keep
   * @param {number} thread
   */
  constructor(setup, keep, thread) {
    this.setup = setup;
    this.keep = keep;
    this.nextNode = thread;
  }

  /**
   * @param {Invocation} request
   * @param {Claim} claim
   * @returns {{op: Op, countdown: Countdown, reply: object, chosen: {node?: string}}} `chosen` has the node that this
   *   worker chose, once the client has read it.
   */
  prepare(request, claim) {
    const { names, variant } = this.setup;
    const countdown = new Countdown(request.timeout_ms);
    const reply = { id: request.id };
    /** @type {{node?: string}} */
    const chosen = {};
    let node = request.node ?? names[this.nextNode % names.length];
    /** @type {Op} */
    const op = {
      f: request.f,
      get node() {
        if (!request.node && names.includes(node)) chosen.node = node;
        return node;
      },
      set node(name) {
        node = name;
      },
      key: String(request.key ?? "default"),
      value: request.value ?? null,
      process: request.process,
      get timeoutMs() {
        return Math.max(Math.floor(countdown.leftMs), 1);
      },
      signal: countdown.controller.signal,
      servedBy: (node, group) => void Object.assign(reply, { node, group }),
      tell: (f, value) => send({ x: "event", f, process: op.process, key: op.key, value }),
      variant,
      waitMs: Number(Object(request.value).wait_ms ?? 0),
      lost: () => claim.lose(),
    };
    return { op, countdown, reply, chosen };
  }

  /**
   * @param {Invocation} request
   * @returns {Promise<void>}
   */
  async handle(request) {
    const { can, reads, waits } = this.setup;
    let claim = new Claim();
    const { op, countdown, reply, chosen } = this.prepare(request, claim);
    const acquires = op.f === "acquire";
    const joined = waits && acquires && this.pending?.key === op.key ? this.pending : undefined;
    if (acquires || op.f === "release") {
      this.claims.get(op.key)?.end();
      this.claims.delete(op.key);
    }
    let sent = false;
    try {
      let value;
      if (joined) {
        sent = joined.isJoined = true;
        claim = joined.claim;
        joined.isJoined = await countdown.wait(joined.result, GRACE_MS);
        if (!joined.isJoined) throw countdown.controller.signal.reason;
        value = await joined.result;
      } else if (!this.answersRenewal(op)) {
        if (!can.includes(op.f)) throw new Fail(`unknown-function: ${op.f}`);
        const client = await this.idleClient(op, countdown);
        this.keep ||= acquires;
        sent = !reads.includes(op.f);
        value = await this.call(op, countdown, async () => client.invoke(op));
      }
      send({ x: "ok", ...chosen, ...reply, value });
      if (acquires && value !== false) {
        this.claims.set(op.key, claim);
        claim.grant(op, value);
      }
    } catch (error) {
      if (this.blocked && sent && acquires && !joined) this.keepPending(this.blocked, { ...request, node: op.node, key: op.key }, claim);
      this.nextNode++;
      if (error instanceof Fail) return send({ x: "fail", ...reply, error: error.message || "unavailable" });
      // During a fault, every operation may throw from the same place.
      const origin = error instanceof Error ? error.stack?.replace(error.message, "") : error;
      if (!logged.has(origin)) console.error(error);
      logged.add(origin);
      const code = errorCode(error) ?? (sent ? "unknown" : "unavailable");
      send({ x: sent ? "info" : "fail", ...reply, error: `${code}: ${error}` });
    }
  }

  /**
   * Whether this is a `renew` that succeeds without a call of the client.
   * @param {Op} op
   * @returns {boolean}
   */
  answersRenewal(op) {
    if (!this.setup.signalsLoss || op.f !== "renew") return false;
    if (this.claims.get(op.key)?.isLost ?? true) throw new Fail("not-held");
    return !this.setup.can.includes("renew");
  }

  /**
   * Follows an acquire after its timeout. Unless an operation has joined it, the harness does not know of its grant, so
   * the library would renew it forever.
   * @param {Promise<any>} acquire
   * @param {Invocation & {key: string}} request
   * @param {Claim} claim
   * @returns {void}
   */
  keepPending(acquire, request, claim) {
    const pending = (this.pending = { key: request.key, claim, result: acquire, isJoined: false });
    /** @type {(grant: any) => unknown} */
    const release = (grant) => {
      if (grant === false || pending.isJoined || !this.setup.releasesLate) return undefined;
      const { op, countdown } = this.prepare({ ...request, f: "release", value: { token: grant?.token ?? null } }, claim);
      console.error(`release of process ${op.process}: releasing a lock that was granted too late`);
      const result = Promise.resolve(this.client?.invoke(op));
      countdown.wait(result, 0); // aborts the operation's signal in time
      return result;
    };
    this.blocked = acquire
      .finally(() => (this.pending = undefined))
      .then(release, () => {})
      .catch(console.error)
      .finally(() => (this.blocked = undefined));
  }

  /**
   * @param {Op} op
   * @param {Countdown} countdown
   * @returns {Promise<Client>}
   */
  async idleClient(op, countdown) {
    if (this.blocked && this.client && !this.keep) {
      console.error(`${op.f} of process ${op.process}: replacing the client object, which is still blocked`);
      this.client = this.blocked = undefined;
    } else if (this.blocked && !(await countdown.wait(this.blocked, 0))) {
      throw new Fail("client-blocked: an earlier call has not returned; pass op.signal to the library");
    }
    return this.client ?? this.call(op, countdown, async () => (this.client = await this.setup.make()));
  }

  /**
   * Runs the user's code, which continues after a timeout.
   * @template T
   * @param {Op} op
   * @param {Countdown} countdown
   * @param {() => Promise<T>} action
   * @returns {Promise<T>}
   */
  async call(op, countdown, action) {
    const result = action();
    if (await countdown.wait(result, GRACE_MS)) return result;
    this.blocked = result;
    Promise.allSettled([result]).then(([outcome]) => {
      if (this.blocked === result) this.blocked = undefined;
      console.error(`${op.f} of process ${op.process}: ended after its timeout:`, outcome);
    });
    throw countdown.controller.signal.reason;
  }
}

/**
 * Handles requests from the harness until end of input, and then exits.
 * @param {string[]} can The supported functions.
 * @param {(nodes: Record<string, string>, hello: Hello) => Client | Promise<Client>} make Creates the client of one
 *   worker, given the address of each node.
 * @param {Options} [options]
 * @returns {void}
 */
function serve(can, make, { renews, release, keepBlocked = false, acquire, loss, variants } = {}) {
  if (loss) renews = "background";
  process.stdout.write = process.stderr.write.bind(process.stderr); // all other output goes to the log
  /** @type {Map<number, Worker>} */
  const workers = new Map();
  const input = readline.createInterface({ input: process.stdin });
  input.once("line", (first) => {
    /** @type {Hello} */
    const hello = { params: {}, ...parse(first) };
    if (hello.protocol !== 1) throw new Error(`expected protocol 1, found ${hello.protocol}`);
    const nodes = Object.fromEntries(hello.nodes.map((node) => [node.id, node.addr]));
    const reads = hello.params.read_only_functions ?? READS;
    const variant = variants?.length ? hello.params.variant || variants[0] : "";
    if (variant && !variants?.includes(variant)) throw new Error(`unknown variant "${variant}"; choose one of ${variants?.join(", ")}`);
    const setup = {
      can,
      names: Object.keys(nodes),
      reads,
      releasesLate: Boolean(acquire || (renews && (hello.vault || hello.workload === "conversation"))),
      waits: Boolean(acquire),
      signalsLoss: Boolean(loss),
      variant,
      make: () => make(nodes, hello),
    };
    const offered = loss && !can.includes("renew") ? [...can, "renew"] : can;
    send({ x: "hello", client: `node ${version}`, can: offered, max_in_flight: 64, renews, release, acquire, loss, variants });
    input.on("line", (line) => {
      /** @type {Invocation} */
      const request = parse(line);
      const thread = request.thread ?? request.process;
      const worker = workers.get(thread) ?? new Worker(setup, keepBlocked, thread);
      workers.set(thread, worker);
      worker.queue = worker.queue.then(() => worker.handle(request));
    });
  });
  input.on("close", async () => {
    await Promise.all([...workers.values()].map((worker) => worker.queue));
    write("", () => process.exit(0));
  });
}

exports.serve = serve;
exports.Fail = Fail;
