export { serve };
export { Fail };
export type Hello = {
    protocol: number;
    system: string;
    workload: string;
    nodes: {
        id: string;
        addr: string;
    }[];
    seed: number | bigint;
    params: Record<string, any>;
    /**
     * The protected resource, for a client that is its own holder.
     */
    vault?: {
        addr: string;
    } | undefined;
};
export type Op = {
    f: string;
    node: string;
    key: string;
    /**
     * Integers beyond 2^53 are BigInts, here and in results.
     */
    value: any;
    process: number;
    /**
     * The remaining time, at least 1.
     */
    timeoutMs: number;
    /**
     * Aborts when the time is up. Unlike a timer, it does not count a pause of the process.
     */
    signal: AbortSignal;
    /**
     * Names the server and the consensus group. Call it before sending.
     */
    servedBy: (node?: string, group?: string) => void;
    /**
     * Reports an event about the key, such as "lost", at any time.
     */
    tell: (event: string, value?: unknown) => void;
    /**
     * The way of use to test, one of the `variants` of `serve`.
     */
    variant: string;
    /**
     * How long an acquire waits for the lock before it fails with "held". With 0 it tries once.
     */
    waitMs: number;
    /**
     * Passes on the library's signal that the lock of this acquire is lost, at any time.
     */
    lost: () => void;
};
export type Client = {
    /**
     * Returns the result, or a promise of it.
     */
    invoke: (op: Op) => unknown;
};
export type Options = {
    /**
     * Declares that the library keeps leases alive by itself.
     */
    renews?: "background" | undefined;
    /**
     * Declares that a release succeeds only if the client still owns the lock.
     */
    release?: "checks-owner" | undefined;
    /**
     * Keeps a client that is blocked in a call, even if it never acquired a lock.
     */
    keepBlocked?: boolean | undefined;
    /**
     * Declares that an acquire waits for the lock, for up to `op.waitMs`.
     */
    acquire?: "waits" | undefined;
    /**
     * Declares that the client passes on the library's signal with `op.lost()`, which then decides `renew`.
     */
    loss?: "signals" | undefined;
    /**
     * Names ways to use the library. The first is the default.
     */
    variants?: string[] | undefined;
};
export type Invocation = {
    id: number;
    process: number;
    thread?: number;
    f: string;
    node?: string;
    key?: string | number;
    value?: unknown;
    timeout_ms: number;
};
/** The operation did not and will not take effect. Any other error means the outcome is unknown. */
declare class Fail extends Error {
}
/**
 * Handles requests from the harness until end of input, and then exits.
 * @param {string[]} can The supported functions.
 * @param {(nodes: Record<string, string>, hello: Hello) => Client | Promise<Client>} make Creates the client of one
 *   worker, given the address of each node.
 * @param {Options} [options]
 * @returns {void}
 */
declare function serve(can: string[], make: (nodes: Record<string, string>, hello: Hello) => Client | Promise<Client>, { renews, release, keepBlocked, acquire, loss, variants }?: Options): void;
