/** Checks the requests that the front end and the owners get. */
import querystring from "node:querystring";
import { z } from "zod";
import { Draft, ROOMS } from "./model.ts";

const MAX_BODY_BYTES = 4_096;

export function refuse(status: number, error: string): Response {
  return Response.json({ error }, { status });
}

/** Returns the room of a path that ends with `/rooms/ROOM`, or a refusal. */
export function readRoom({ url }: Request): string | Response {
  const [, encoded = ""] = /\/rooms\/([^/]+)$/.exec(new URL(url).pathname) ?? [];
  // Unlike `decodeURIComponent`, it does not throw for a malformed path.
  const room = querystring.unescape(encoded);
  return ROOMS.includes(room) ? room : refuse(404, `use /rooms/ROOM, with one of ${ROOMS.join(", ")}`);
}

/** Returns a new message and its room, or a refusal. */
export async function readPost(request: Request): Promise<{ room: string; draft: Draft } | Response> {
  const room = readRoom(request);
  if (room instanceof Response) return room;
  if (request.method !== "POST") return refuse(405, "use POST to send a message");
  if (!(Number(request.headers.get("content-length") ?? Number.NaN) <= MAX_BODY_BYTES))
    return refuse(413, `send at most ${MAX_BODY_BYTES} bytes, with a Content-Length`);
  const { data, error } = Draft.safeParse(await request.json().catch(() => null));
  if (error !== undefined) return refuse(400, `send JSON with id, user and text: ${z.prettifyError(error)}`);
  return { room, draft: data };
}
