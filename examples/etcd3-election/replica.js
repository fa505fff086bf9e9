// Works while it leads, and exits when it may no longer lead. Arguments: etcd's address, a name, and the lease in seconds.
"use strict";

const { Etcd3 } = require("etcd3");

const WORK_EVERY_MS = 200;

/**
 * @param {string} f
 * @returns {void}
 */
function report(f) {
  const now = Date.now();
  console.log(JSON.stringify({ f, begin: now, end: now }));
}

const [address, name, lease] = process.argv.slice(2);
const election = new Etcd3({ hosts: address }).election("leader", Number(lease));
const campaign = election.campaign(name);
campaign.on("error", (error) => {
  report("lost");
  console.error(`${error}`);
  process.exit(1);
});
campaign.on("elected", () => {
  report("acquire");
  setInterval(report, WORK_EVERY_MS, "act");
});
