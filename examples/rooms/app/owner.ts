/** One process of the chat. It owns a share of the rooms, and appends their messages. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { hasCode, nodeListener, type Quorate } from "quorate";
import { refuseOtherSites } from "../../bank/app/other-sites.ts";
import { append } from "./log.ts";
import { roomsOf } from "./model.ts";
import { readPost, refuse } from "./requests.ts";

/** Well below the 30 s after which call() gives up, so that a busy room serves callers that still wait. */
const MAX_WAIT_MS = 10_000;
const QUIET_MS = 2_000;
const MAX_LINGER_MS = 15_000;

/** Serves until `stop` aborts, and then hands its rooms over. */
export async function runOwner(q: Quorate, name: string, stop: AbortSignal, onReady: () => void): Promise<void> {
  const rooms = roomsOf(q);
  let refusedAt = 0;

  async function serve(request: Request): Promise<Response> {
    const post = await readPost(request);
    if (post instanceof Response) return post;
    const { room, draft } = post;
    try {
      const waiting = { signal: request.signal, timeoutMs: MAX_WAIT_MS };
      const message = await rooms.run(room, (owned) => append(q, owned, room, { ...draft, owner: name }), waiting);
      if (message.user === draft.user && message.text === draft.text) return Response.json(message);
      return Response.json({ error: `${draft.id} is another message: use a new ID` }, { status: 409 });
    } catch (error) {
      if (!hasCode(error, "NOT_OWNER")) return refuse(503, String(error));
      refusedAt = performance.now();
      // Status 421 makes call() try the next owner.
      return refuse(421, String(error));
    }
  }

  const listener = nodeListener(async (request) => refuseOtherSites(request) ?? (await serve(request)));
  // After a stall, the default would close idle connections on which a request has meanwhile arrived.
  const server = createServer({ keepAliveTimeoutBuffer: 60_000 }, listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  onReady();
  const value = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${name}`;
  // Every message is stored before it is acknowledged, so the handler has nothing to save.
  await rooms.own(() => {}, { value, instanceId: name, signal: stop });

  // Callers that have not yet seen the handover get status 421, instead of a broken connection.
  const limit = performance.now() + MAX_LINGER_MS;
  do await sleep(QUIET_MS);
  while (performance.now() < Math.min(refusedAt + QUIET_MS, limit));
  server.close().closeAllConnections();
}
