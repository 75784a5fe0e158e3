import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { test } from "node:test";
import { listen, type SharedPort, type SharedPortOptions } from "./shared-port.ts";

async function withPort(options: Partial<SharedPortOptions>, run: (port: SharedPort) => Promise<void>): Promise<void> {
  const refuse = (socket: Socket): void => {
    socket.destroy();
  };
  const all = { http1: refuse, http2: refuse, maxConnections: 100, ...options };
  const port = await listen({ host: "127.0.0.1", port: 0 }, all);
  try {
    await run(port);
  } finally {
    await port.close();
  }
}

async function open({ address }: SharedPort): Promise<Socket> {
  const socket = connect(address.port, address.host);
  socket.on("error", () => undefined);
  await once(socket, "connect");
  return socket;
}

test("the first bytes select the protocol, and the handler reads the connection from its first byte", async () => {
  const got: string[] = [];
  const taker =
    (name: string) =>
    (socket: Socket): void => {
      socket.once("data", (chunk: Buffer) => {
        got.push(`${name} ${chunk.toString("latin1")}`);
        socket.end();
      });
    };
  await withPort({ http1: taker("http1"), http2: taker("http2") }, async (port) => {
    for (const first of [
      "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
      "GET / HTTP/1.1\r\n\r\n",
      "PUT / HTTP/1.1\r\n\r\n",
      "PR0",
    ]) {
      const socket = await open(port);
      socket.write(first);
      socket.resume();
      await once(socket, "close");
    }
  });
  assert.deepEqual(got, [
    "http2 PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    "http1 GET / HTTP/1.1\r\n\r\n",
    "http1 PUT / HTTP/1.1\r\n\r\n",
    "http1 PR0",
  ]);
});

test("a connection that sends too few bytes to detect its protocol is closed after the timeout", async () => {
  await withPort({ detectionTimeoutMs: 20 }, async (port) => {
    for (const prefix of ["", "PRI"]) {
      const socket = await open(port);
      if (prefix !== "") socket.write(prefix);
      socket.resume();
      await once(socket, "close");
    }
  });
});

test("connections above the limit are closed, and a new one is accepted once another has closed", async () => {
  const held: Socket[] = [];
  let turnedAway = 0;
  const options = {
    http1: (socket: Socket) => void held.push(socket),
    maxConnections: 2,
    onConnectionRejected: () => {
      turnedAway++;
    },
  };
  await withPort(options, async (port) => {
    const first = await open(port);
    const second = await open(port);
    const third = await open(port);
    third.resume();
    await once(third, "close");
    assert.equal(turnedAway, 1);
    first.destroy();
    for (;;) {
      const again = await open(port);
      again.write("GET ");
      again.resume();
      const heldBefore = held.length;
      await Promise.race([once(again, "close"), new Promise((resolve) => setImmediate(resolve))]);
      while (!again.destroyed && held.length === heldBefore) await new Promise((resolve) => setImmediate(resolve));
      const taken = !again.destroyed;
      again.destroy();
      if (taken) break;
    }
    second.destroy();
  });
  for (const socket of held) socket.destroy();
});
