/**
 * Mounts the dashboard as a Fastify plugin. Fastify is not a dependency, so this module declares the parts of its API
 * that it uses.
 */
import type { IncomingMessage, ServerResponse } from "node:http";

interface Fastify {
  register(plugin: (app: Fastify) => Promise<void>, options: object): void;
  removeAllContentTypeParsers(): void;
  addContentTypeParser(type: string, parse: () => Promise<void>): void;
  all(
    url: string,
    handle: (
      request: { raw: IncomingMessage; params: { "*"?: string } },
      reply: { raw: ServerResponse; hijack(): void },
    ) => void,
  ): void;
}

export function fastifyPlugin(
  serve: (request: IncomingMessage, response: ServerResponse, path: string) => void,
): (instance: object) => Promise<void> {
  const routes = async (app: Fastify): Promise<void> => {
    // Leaves request bodies unread. Plugins are encapsulated, so the application's other routes keep their parsers.
    app.removeAllContentTypeParsers();
    app.addContentTypeParser("*", () => Promise.resolve());
    for (const url of ["/", "/*"]) {
      app.all(url, (request, reply) => {
        reply.hijack();
        serve(request.raw, reply.raw, request.params["*"] ?? "");
      });
    }
  };
  // The plugin applies the prefix itself, without a trailing slash, because with the prefix "/a/" Fastify would not
  // route "/a".
  const plugin = async (instance: object, options: { prefix?: string } = {}): Promise<void> => {
    (instance as Fastify).register(routes, { ...options, prefix: options.prefix?.replace(/\/$/, "") });
  };
  return Object.assign(plugin, { [Symbol.for("skip-override")]: true });
}
