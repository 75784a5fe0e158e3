/** The bank's public address. It forwards each request to an instance, and a failed PUT to another. */
import { createServer, type Server } from "node:http";
import { nodeListener, type Quorate, serviceFetch } from "quorate";
import { TRANSACTION_MS } from "./model.ts";
import { refuseOtherPages } from "./other-sites.ts";

export function createGateway(q: Quorate): Server {
  const balanced = serviceFetch(q.services, { attemptTimeoutMs: TRANSACTION_MS + 1_000 });
  async function forward({ url, method }: Request): Promise<Response> {
    const { pathname, search } = new URL(url);
    try {
      const response = await balanced(`http://teller${pathname}${search}`, { method });
      return Response.json(await response.json(), { status: response.status });
    } catch (error) {
      return Response.json({ error: `${String(error)}: repeat the request with the same ID` }, { status: 503 });
    }
  }
  const listener = nodeListener(async (request) => refuseOtherPages(request) ?? (await forward(request)));
  return createServer(listener).once("close", () => void balanced[Symbol.asyncDispose]());
}
