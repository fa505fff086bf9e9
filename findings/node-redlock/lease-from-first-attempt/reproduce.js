// Exits with 1 if the bug shows.
"use strict";

const { randomUUID } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
// @ts-expect-error The package does not export its types.
const { default: Redlock } = require("redlock");
const { Redis } = require("ioredis");

/**
 * @param {string} address
 * @returns {Promise<boolean>} Whether the bug shows.
 */
async function showsBug(address) {
  const key = randomUUID();
  const redlock = new Redlock([new Redis(address)]);
  await redlock.acquire([key], 2000); // the next caller waits for twice its own lease
  return redlock.using([key], 1000, { retryCount: 50 }, async (/** @type {AbortSignal} */ signal) => {
    await sleep(100);
    return signal.aborted;
  });
}

if (process.argv.length !== 3) {
  console.error("Usage: node reproduce.js HOST:PORT, the address of a Redis server");
  process.exit(2);
}
showsBug(process.argv[2]).then(
  (shows) => {
    console.log(shows ? "BUG: the signal was aborted within 0.1 s of the grant" : "ok: the lock is valid after the wait");
    process.exit(shows ? 1 : 0);
  },
  (error) => {
    console.error(error);
    process.exit(2);
  },
);
