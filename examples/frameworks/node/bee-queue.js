// Charges orders with Bee-Queue. With the argument `load`, it places orders instead.
const Queue = require("bee-queue");
const { isFixed, charge, placeOrders } = require("./orders.js");

const isWorker = process.argv[2] !== "load";
const queue = new Queue("orders", { redis: { url: process.env.REDIS_URL }, isWorker }).on("error", console.error);

if (isWorker) {
  queue.process((/** @type {Queue.Job<{ order: number }>} */ job) => charge(job.data.order));
  // Without this call, which the manual asks for, the job of a lost worker is never retried.
  queue.checkStalledJobs(5000, (error) => error && console.error(error));
  process.on("SIGTERM", () => queue.close().finally(() => process.exit()));
} else {
  placeOrders((order) =>
    queue
      .createJob({ order })
      .retries(isFixed ? 5 : 0)
      .save(),
  );
}
