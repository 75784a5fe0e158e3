/** Stands in for the shop's HTTP API. It has a rate limit, and refuses a product of an unknown category. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import type { Product } from "./catalogue.ts";

export interface Shop extends AsyncDisposable {
  readonly url: string;
  readonly perSecond: number;
  readonly categories: Set<string>;
  readonly products: Map<string, Product>;
}

export async function startShop(perSecond: number): Promise<Shop> {
  const [categories, products] = [new Set(["books"]), new Map<string, Product>()];
  let window = { second: 0, requests: 0 };

  async function serve(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const product = (await json(request)) as Product;
    const second = Math.floor(Date.now() / 1_000);
    if (second !== window.second) window = { second, requests: 0 };
    if (++window.requests > perSecond) return response.writeHead(429, { "retry-after": "1" }).end();
    if (!categories.has(product.category)) return response.writeHead(422).end(`unknown category ${product.category}`);
    products.set(product.sku, product);
    return response.writeHead(204).end();
  }

  // A cancelled task aborts its request.
  const server = createServer((request, response) => void serve(request, response).catch(() => response.destroy()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { url, perSecond, categories, products, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}
