/** Mounts the task API as a Fastify plugin. */
import type { IncomingMessage, ServerResponse } from "node:http";

/** The parts of Fastify that the plugin uses. It is not a dependency. */
interface Fastify {
  readonly prefix: string;
  removeAllContentTypeParsers(): void;
  addContentTypeParser(type: string, parse: () => Promise<void>): void;
  all(url: string, handle: (request: { raw: IncomingMessage }, reply: FastifyReply) => void): void;
}

interface FastifyReply {
  readonly raw: ServerResponse;
  getHeaders(): Record<string, string | number | string[] | undefined>;
  hijack(): void;
}

/** `serve` gets the URL below the prefix, and Fastify's own request. */
export function mountInFastify(
  instance: object,
  serve: (request: IncomingMessage, response: ServerResponse, url: string, frameworkRequest: unknown) => void,
): void {
  const app = instance as Fastify;
  // Leaves bodies unread. Plugins are encapsulated, so the application's other routes keep their parsers.
  app.removeAllContentTypeParsers();
  app.addContentTypeParser("*", () => Promise.resolve());
  // Fastify decodes the wildcard, after which a slash in an ID would look like a separator.
  const depth = app.prefix.replace(/\/$/, "").split("/").length;
  app.all("/*", (request, reply) => {
    const { raw } = request;
    // Keeps the headers of the application's hooks, such as those for CORS.
    for (const [name, value] of Object.entries(reply.getHeaders()))
      if (value !== undefined) reply.raw.setHeader(name, value);
    reply.hijack();
    serve(raw, reply.raw, `/${(raw.url ?? "").split("/").slice(depth).join("/")}`, request);
  });
}
