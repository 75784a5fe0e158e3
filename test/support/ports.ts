/**
 * Loopback ports for servers whose port must be known before they start, or must survive a restart.
 *
 * A port is reserved by listening on its guard port until this process exits. The kernel allows one listener per port,
 * so concurrent calls, child processes and other test runs on the machine never receive the same port, even while its
 * server is down. All ports lie below the ephemeral range (32768 and up on Linux), so neither `listen(0)` nor an
 * outgoing connection can take one.
 */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer, type Server } from "node:net";

const FIRST_PORT = 12_000;
/** The guard of port `p` is `p + PORT_COUNT`. */
const PORT_COUNT = 10_000;
const MAX_ATTEMPTS = 1_000;

/** Reserves `count` distinct unused ports of 127.0.0.1. */
export function freePorts(count: number): Promise<number[]> {
  return Promise.all(Array.from({ length: count }, () => freePort()));
}

/** Reserves an unused port, and `port + offset` for each of `offsets`, for programs that derive ports from a base. */
export async function freePort(offsets: readonly number[] = []): Promise<number> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const port = FIRST_PORT + randomInt(PORT_COUNT - Math.max(0, ...offsets));
    const guards = await Promise.all([0, ...offsets].map((offset) => reserve(port + offset)));
    if (!guards.includes(null)) return port;
    for (const guard of guards) guard?.close();
  }
  throw new Error(`no free port from ${FIRST_PORT} to ${FIRST_PORT + PORT_COUNT - 1}: stop leftover test processes`);
}

/** Reserves a port and returns `http://127.0.0.1:<port>`. */
export async function freeUrl(): Promise<string> {
  return `http://127.0.0.1:${await freePort()}`;
}

/** Reserves `port` and returns the listener on its guard port, or null if the port is already reserved or in use. */
async function reserve(port: number): Promise<Server | null> {
  // Bind the guard port first, because probing a port that another process has reserved could make its server fail to
  // bind.
  const guard = await tryListen(port + PORT_COUNT);
  if (guard === null) return null;
  const probe = await tryListen(port);
  if (probe === null) {
    guard.close();
    return null;
  }
  await once(probe.close(), "close");
  return guard.unref();
}

async function tryListen(port: number): Promise<Server | null> {
  const server = createServer((socket) => socket.destroy());
  try {
    await once(server.listen({ port, host: "127.0.0.1", exclusive: true }), "listening");
    return server;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") return null;
    throw error;
  }
}
