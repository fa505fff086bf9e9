// The bug: it checks its Redis lock, and writes in a second command. With --fixed, one script does both.
"use strict";
const net = require("node:net");
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");

const isFixed = process.argv.includes("--fixed");
const me = `${process.env.SCHISM_COPY}-${Date.now()}`;
const IF_OWNER = "if redis.call('get', 'lock') ~= ARGV[1] then return 0 end";
const socket = net.connect(Number(process.env.REDIS_PORT), process.env.REDIS_HOST);
const replies = readline.createInterface({ input: socket })[Symbol.asyncIterator]();

// Every script returns an integer. Any failure ends the process, which its supervisor restarts.
async function run(script, value = 0) {
    const words = ["eval", script, "0", me, String(value)];
    socket.write(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`);
    const timer = setTimeout(() => process.exit(1), 10000);
    const reply = (await replies.next()).value;
    clearTimeout(timer);
    if (!reply?.startsWith(":")) throw new Error(`Redis answered ${reply}`);
    return Number(reply.slice(1));
}

async function lead() {
    console.log("got the lock");
    for (;;) {
        const batch = 1 + (await run("return tonumber(redis.call('get', 'batch') or 0)"));
        if (!(await run(`${IF_OWNER} return redis.call('pexpire', 'lock', 3000)`))) return;
        if (!(await run(`${isFixed ? IF_OWNER : ""} redis.call('set', 'batch', ARGV[2]) return 1`, batch))) return;
        console.log(`wrote batch ${batch}`);
        await sleep(200);
    }
}

async function main() {
    for (;;) {
        if (await run("return redis.call('set', 'lock', ARGV[1], 'nx', 'px', 3000) and 1 or 0")) await lead();
        await sleep(200);
    }
}

main();
