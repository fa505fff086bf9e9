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
  const connection = new Redis(address);
  return new Promise((resolve, reject) => {
    const routine = async (/** @type {AbortSignal} */ signal) => {
      connection.stream.cork(); // nothing reaches the server any more, as in a partition
      await new Redlock([new Redis(address)]).acquire([key], 10000, { retryCount: 50 });
      await sleep(2000);
      resolve(!signal.aborted);
    };
    new Redlock([connection]).using([key], 1000, routine).catch(reject);
  });
}

if (process.argv.length !== 3) {
  console.error("Usage: node reproduce.js HOST:PORT, the address of a Redis server");
  process.exit(2);
}
showsBug(process.argv[2]).then(
  (shows) => {
    console.log(shows ? "BUG: a rival has had the lock for 2 s, and the signal is not aborted" : "ok: the signal is aborted");
    process.exit(shows ? 1 : 0);
  },
  (error) => {
    console.error(error);
    process.exit(2);
  },
);
