/** The process that serves a counter as a virtual object of Restate. Its argument is the port. */
import { createServer } from "node:http2";
import { importPeer } from "../peers.ts";

interface State {
  count: number;
  readonly text: string;
}

interface Context {
  get(name: string): Promise<State | null>;
  set(name: string, state: State): void;
}

interface RestateSdk {
  object(definition: object): object;
  createEndpointHandler(options: object): () => void;
  readonly handlers: { readonly object: { shared(handler: (context: Context) => Promise<number>): object } };
}

const sdk = await importPeer<RestateSdk>("@restatedev/restate-sdk");
const counter = sdk.object({
  name: "counter",
  handlers: {
    async add(context: Context, bytes: number) {
      const state = (await context.get("state")) ?? { count: 0, text: "x".repeat(bytes) };
      state.count += 1;
      context.set("state", state);
      return state.count;
    },
    read: sdk.handlers.object.shared(async (context) => (await context.get("state"))?.count ?? 0),
  },
});
const handler = sdk.createEndpointHandler({ services: [counter] });
createServer({ maxSessionMemory: 100 }, handler).listen(Number(process.argv[2]), "127.0.0.1");
