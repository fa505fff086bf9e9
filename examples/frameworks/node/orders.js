// What the Node.js services share: the job that charges an order, and a shop that places orders.
const { setTimeout: sleep } = require("node:timers/promises");

const isFixed = process.env.FIXED === "1";

/** @param {number} order */
async function charge(order) {
  const response = await fetch(`${process.env.PROVIDER_URL}/charges`, {
    method: "POST",
    headers: { "Content-Type": "application/json", ...(isFixed && { "Idempotency-Key": `order-${order}` }) },
    body: JSON.stringify({ order }),
    signal: AbortSignal.timeout(30_000),
  });
  await response.text();
  if (!response.ok) throw new Error(`the provider answered ${response.status}`);
}

/**
 * Prints each order that the queue has accepted.
 * @param {(order: number) => Promise<unknown>} enqueue
 */
async function placeOrders(enqueue) {
  for (let order = 1001; ; order++) {
    await enqueue(order).then(() => console.log(String(order)), console.error);
    await sleep(1000);
  }
}

module.exports = { isFixed, charge, placeOrders };
