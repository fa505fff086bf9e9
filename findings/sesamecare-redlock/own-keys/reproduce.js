// Exits with 1 if the bug shows.
"use strict";

const { randomUUID } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
const { Redlock } = require("@sesamecare-oss/redlock");
const { Redis } = require("ioredis");

/**
 * @param {string} address
 * @returns {Promise<boolean>} Whether the bug shows.
 */
async function showsBug(address) {
  const key = randomUUID();
  // Three key prefixes on one server act as three independent servers.
  const servers = ["first:", "second:", "third:"].map((keyPrefix) => new Redis(address, { keyPrefix }));
  await servers[1].set(key, "another client", "PX", 1000);
  await servers[2].set(key, "another client", "PX", 2000);
  const acquire = new Redlock(servers, { retryCount: -1, retryDelay: 50, retryJitter: 20 }).acquire([key], 3000);
  return Promise.race([acquire.then(() => false), sleep(12000, true)]);
}

if (process.argv.length !== 3) {
  console.error("Usage: node reproduce.js HOST:PORT, the address of a Redis server");
  process.exit(2);
}
showsBug(process.argv[2]).then(
  (shows) => {
    console.log(shows ? "BUG: acquire is still pending, 10 s after the other client's keys expired" : "ok: acquire got the lock");
    process.exit(shows ? 1 : 0);
  },
  (error) => {
    console.error(error);
    process.exit(2);
  },
);
