// Exits with 1 if the bug shows.
"use strict";

const { randomUUID } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
const { Mutex } = require("redis-semaphore");
const { Redis } = require("ioredis");

/**
 * @param {string} address
 * @returns {Promise<boolean>} Whether the bug shows.
 */
async function showsBug(address) {
  const key = randomUUID();
  const connection = new Redis(address);
  const holder = new Mutex(connection, key, { lockTimeout: 1000, onLockLost: () => console.log("onLockLost was called") });
  await holder.acquire();
  connection.stream.cork(); // nothing reaches the server any more, as in a partition
  await new Mutex(new Redis(address), key).acquire();
  await sleep(2000);
  return holder.isAcquired;
}

if (process.argv.length !== 3) {
  console.error("Usage: node reproduce.js HOST:PORT, the address of a Redis server");
  process.exit(2);
}
showsBug(process.argv[2]).then(
  (shows) => {
    console.log(shows ? "BUG: a rival has had the lock for 2 s, and isAcquired is still true" : "ok: isAcquired is false");
    process.exit(shows ? 1 : 0);
  },
  (error) => {
    console.error(error);
    process.exit(2);
  },
);
