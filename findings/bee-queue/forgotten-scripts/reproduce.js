// Exits with 1 if the bug shows.
"use strict";

const Queue = require("bee-queue");
const { Redis } = require("ioredis");

/**
 * @param {string} address
 * @returns {Promise<number>} The exit code.
 */
async function reproduce(address) {
  const queue = new Queue("reproduce", { redis: { url: `redis://${address}` }, isWorker: false });
  await queue.createJob({}).save();
  await new Redis(address).script("FLUSH"); // as a restart or a failover does
  let refused = 0;
  for (let attempt = 0; attempt < 3; attempt++) {
    await queue
      .createJob({})
      .save()
      .catch(() => refused++);
  }
  console.log(`${refused ? "BUG" : "ok"}: ${refused} of 3 jobs could not be saved`);

  let isUnhandled = false;
  process.on("unhandledRejection", () => (isUnhandled = true));
  await new Promise((resolve) => queue.checkStalledJobs(5000, () => setTimeout(resolve, 100)));
  console.log(isUnhandled ? "BUG: checkStalledJobs left a rejection unhandled, which ends a process" : "ok: nothing was left unhandled");
  return refused || isUnhandled ? 1 : 0;
}

if (process.argv.length !== 3) {
  console.error("Usage: node reproduce.js HOST:PORT, the address of a Redis server whose scripts may be flushed");
  process.exit(2);
}
reproduce(process.argv[2]).then(process.exit);
