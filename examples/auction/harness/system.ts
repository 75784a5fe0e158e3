/** Starts the two stores and the three servers, and reads the stores without the application. */
import { flushCompileCache } from "node:module";
import { connect, type Quorate } from "quorate";
import { configureMembers, freeUrl } from "../../methods/support/cluster.ts";
import type { Demo } from "../../methods/support/demo.ts";
import { allReady, Supervised } from "../../methods/support/supervised.ts";
import { type Lot, OPENING_BALANCE, STORE_OF } from "../app/model.ts";

export interface System {
  /** A client of the east store. */
  readonly q: Quorate;
  readonly processes: Readonly<Record<"server" | "store", readonly Supervised[]>>;
  /** Each server's URL, by its name. */
  readonly urls: ReadonlyMap<string, string>;
  lot(key: string): Promise<Lot | null>;
  lots(): Promise<Map<string, Lot>>;
  balances(): Promise<Map<string, number>>;
}

export async function startSystem(demo: Demo): Promise<System> {
  // The other processes reuse what this one has compiled.
  flushCompileCache();
  const members = [
    ...(await configureMembers(demo, ["east-store"], "raft")),
    ...(await configureMembers(demo, ["west-store"], "raft")),
  ];
  const store = members.map((one) => new Supervised(demo, one.name, ["methods/processes/member", JSON.stringify(one)]));
  await allReady(store);

  const [eastUrl = "", westUrl = ""] = members.flatMap(({ listenClientUrls }) => listenClientUrls);
  const urls = new Map<string, string>();
  for (const name of ["auction-1", "auction-2", "auction-3"]) urls.set(name, await freeUrl());
  const server = Array.from(
    urls,
    ([name, url]) =>
      new Supervised(demo, name, ["auction/harness/server-process", name, new URL(url).port, eastUrl, westUrl]),
  );
  await allReady(server);

  const options = { connectTimeoutMs: 60_000 };
  const [east, west] = await Promise.all([connect(eastUrl, options), connect(westUrl, options)]);
  const lots = east.entities.define("lot", {
    initial: (): Lot => ({ title: "", seller: "", closesAt: 0, status: "open", bids: [] }),
    methods: {},
  });
  const wallet = { initial: () => ({ balance: OPENING_BALANCE }), methods: {} };
  const [eastWallets, westWallets] = [east.entities.define("wallet", wallet), west.entities.define("wallet", wallet)];
  async function balanceOf(user: string): Promise<[string, number]> {
    const state = await (STORE_OF[user] === "east" ? eastWallets : westWallets).read(user);
    return [user, state?.balance ?? OPENING_BALANCE];
  }
  return {
    q: east,
    processes: { server, store },
    urls,
    lot: (key) => lots.read(key),
    lots: async () => new Map(await Array.fromAsync(lots.list(), ({ key, state }) => [key, state] as const)),
    balances: async () => new Map(await Promise.all(Object.keys(STORE_OF).map(balanceOf))),
  };
}
