// Charges orders with BullMQ. With the argument `load`, it places orders instead.
const { Queue, Worker } = require("bullmq");
const { isFixed, charge, placeOrders } = require("./orders.js");

const connection = { host: process.env.REDIS_HOST, port: Number(process.env.REDIS_PORT) };

if (process.argv[2] === "load") {
  const queue = new Queue("orders", { connection }).on("error", console.error);
  const options = isFixed ? { attempts: 5, backoff: { type: "exponential", delay: 1000 } } : {};
  placeOrders((order) => queue.add("charge", { order }, options));
} else {
  const worker = new Worker("orders", (job) => charge(job.data.order), { connection }).on("error", console.error);
  process.on("SIGTERM", () => worker.close().then(() => process.exit()));
}
