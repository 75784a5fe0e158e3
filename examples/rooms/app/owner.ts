/** One process of the chat. It owns a share of the rooms, and appends their messages. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { hasCode, nodeListener, type Quorate } from "quorate";
import { refuseOtherSites } from "../../bank/app/other-sites.ts";
import { append } from "./log.ts";
import { roomsOf } from "./model.ts";
import { readPost } from "./requests.ts";

/** Serves until `stop` aborts, and then hands its rooms over. */
export async function runOwner(q: Quorate, name: string, stop: AbortSignal, onReady: () => void): Promise<void> {
  const rooms = roomsOf(q);

  async function serve(request: Request): Promise<Response> {
    const post = await readPost(request);
    if (post instanceof Response) return post;
    const { room, draft } = post;
    try {
      const message = await rooms.run(room, (owned) => append(q, owned, room, { ...draft, owner: name }));
      if (message.user === draft.user && message.text === draft.text) return Response.json(message);
      return Response.json({ error: `${draft.id} is another message: use a new ID` }, { status: 409 });
    } catch (error) {
      // Status 421 makes call() try the next owner.
      return Response.json({ error: String(error) }, { status: hasCode(error, "NOT_OWNER") ? 421 : 503 });
    }
  }

  const server = createServer(nodeListener(async (request) => refuseOtherSites(request) ?? (await serve(request))));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onReady();
  const value = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${name}`;
  // Every message is stored before it is acknowledged, so the handler has nothing to save.
  await rooms.own(() => {}, { value, instanceId: name, signal: stop });

  // Callers that have not yet seen the handover get status 421, instead of a broken connection.
  await sleep(2_000);
  await once(server.close(), "close");
}
