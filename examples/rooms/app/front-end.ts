/** The users' HTTP API. It sends each message to the owner of its room, and reads logs from the cluster. */
import type { Quorate } from "quorate";
import { history } from "./log.ts";
import { roomsOf } from "./model.ts";
import { readPost, readRoom, refuse } from "./requests.ts";

const LATEST_MESSAGES = 50;

export function createFrontEnd(q: Quorate): (request: Request) => Promise<Response> {
  const rooms = roomsOf(q);

  async function send(request: Request): Promise<Response> {
    const post = await readPost(request);
    if (post instanceof Response) return post;
    const { room, draft } = post;
    const body = JSON.stringify(draft);
    return await rooms.call(
      room,
      async (owner, { signal }) => {
        const url = `${owner.value}/rooms/${encodeURIComponent(room)}`;
        const response = await fetch(url, { method: "POST", body, signal });
        // The body is read inside the call, so that an owner that freezes after its headers is abandoned too.
        return Response.json(await response.json(), { status: response.status });
      },
      // The log stores an ID once, so a message that may have arrived can be sent to the next owner.
      { idempotent: true },
    );
  }

  async function read(request: Request): Promise<Response> {
    const room = readRoom(request);
    return room instanceof Response ? room : Response.json(await history(q, room, LATEST_MESSAGES));
  }

  return (request) =>
    (request.method === "GET" ? read(request) : send(request)).catch((error: unknown) => refuse(503, String(error)));
}
