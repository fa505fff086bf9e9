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
  // Two key prefixes on one server act as two independent servers.
  const servers = ["first:", "second:"].map((keyPrefix) => new Redis(address, { keyPrefix }));
  await servers[0].set(key, "another client", "PX", 1000);
  const acquire = new Redlock(servers).acquire([key], 1000);
  return Promise.race([acquire.then(() => false), sleep(5000, true)]);
}

if (process.argv.length !== 3) {
  console.error("Usage: node reproduce.js HOST:PORT, the address of a Redis server");
  process.exit(2);
}
showsBug(process.argv[2]).then(
  (shows) => {
    console.log(shows ? "BUG: acquire is still pending, 4 s after all keys expired" : "ok: acquire got the lock");
    process.exit(shows ? 1 : 0);
  },
  (error) => {
    console.error(error);
    process.exit(2);
  },
);
