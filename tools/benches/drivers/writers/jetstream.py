"""Publishes to a JetStream stream through nats-py at its default settings, or prints the stream."""

import asyncio
import itertools
import sys
from typing import Any

import nats
from report import PAUSE_S, WRITER_COUNT, record


async def connect(hosts: tuple[str, ...]) -> Any:
    return await nats.connect([f"nats://{host}:4222" for host in hosts])


async def write_forever(writer: int, hosts: tuple[str, ...]) -> None:
    await asyncio.sleep(writer * PAUSE_S / WRITER_COUNT)
    # The driver picks a server at random. Connecting again spreads the writers evenly without changing a setting.
    client = await connect(hosts)
    while client.connected_url.hostname != hosts[writer % len(hosts)]:
        await client.close()
        client = await connect(hosts)
    jetstream = client.jetstream()
    for sequence in itertools.count():
        value = f"{writer}-{sequence}"
        try:
            await jetstream.publish("values", value.encode())
        except Exception as error:  # noqa: BLE001 - every error is a result
            record("error", value, repr(error))
        else:
            record("ok", value)
        await asyncio.sleep(PAUSE_S)


async def read(hosts: tuple[str, ...]) -> None:
    client = await connect(hosts)
    jetstream = client.jetstream()
    state = (await jetstream.stream_info("values")).state
    # The stream's leader answers these requests, whereas a consumer could read from a stale replica.
    for sequence in range(state.first_seq, state.last_seq + 1):
        message = await jetstream.get_msg("values", sequence)
        print(message.data.decode())
    await client.close()


async def main(action: str, *hosts: str) -> None:
    if action == "read":
        await read(hosts)
    else:
        await asyncio.gather(*(write_forever(writer, hosts) for writer in range(WRITER_COUNT)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
