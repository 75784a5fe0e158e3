/** Simulated users, who open lots and bid through any server, and remember each response. */
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { checkEqual } from "../../methods/support/check.ts";
import { until } from "../../methods/support/until.ts";
import { STORE_OF } from "../app/model.ts";
import type { Receipt } from "./verify.ts";

const USERS = Object.keys(STORE_OF);
const TITLES = ["Brass telescope", "Oak writing desk", "Racing bicycle", "Film camera", "Wall clock", "Cello", "Globe"];
/** A request is then sent to another server, while a frozen one still has it. */
const TIMEOUT_MS = 4_000;

const anyOf = (items: readonly string[]): string => items[randomInt(items.length)] ?? "";

export class Traffic {
  readonly receipts: Receipt[] = [];
  /** Every lot that was opened, the oldest first. */
  readonly opened: string[] = [];
  /** The latest lot of each of the three auctioneers. */
  readonly current: string[] = [];
  /** How often a user got an error or no response, and sent the request again. */
  errors = 0;
  readonly #urls: readonly string[];
  readonly #restMs: number;
  readonly #auctioneers: Promise<void>[];
  #lots = 0;
  #bids = 0;
  #longestMs = 0;
  #isStopping = false;

  /** A lot is open for one to two times `lotSeconds`. */
  constructor(urls: readonly string[], lotSeconds: number, restMs: number) {
    this.#urls = urls;
    this.#restMs = restMs;
    this.#auctioneers = [0, 1, 2].map(async (auctioneer) => {
      while (!this.#isStopping) await this.#sell(auctioneer, randomInt(lotSeconds, 2 * lotSeconds));
    });
  }

  /** Waits until a new bid is accepted. Returns the longest wait of a request since the last call. */
  async recovered(): Promise<number> {
    const now = Date.now();
    await until("a new bid", async () =>
      this.receipts.some(({ sentAt, result }) => sentAt > now && result === "accepted"),
    );
    const longestMs = this.#longestMs;
    this.#longestMs = 0;
    return longestMs;
  }

  /** Waits until every request has its response. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#auctioneers);
  }

  async #sell(auctioneer: number, seconds: number): Promise<void> {
    const number = ++this.#lots;
    const [lot, seller, title] = [`lot-${number}`, anyOf(USERS), TITLES[number % TITLES.length] ?? ""];
    checkEqual(`opening ${lot}`, await this.#send(`/lots/${lot}`, { title, seller, seconds }), "accepted");
    this.opened.push(lot);
    this.current[auctioneer] = lot;
    const closesAt = Date.now() + 1_000 * seconds;
    // Every second lot gets late bids. The others get no call near their deadline, so only a worker can close them.
    const lastBidAt = closesAt + (number % 2 === 0 ? 2 : -1) * this.#restMs;
    let price = 10;
    const bid = async (bidder: string): Promise<void> => {
      for (; Date.now() < lastBidAt && !this.#isStopping; await sleep(randomInt(2 * this.#restMs))) {
        const amount = Math.min(price + randomInt(8), 500);
        await this.#bid(lot, bidder, amount);
        price = Math.max(price, amount);
      }
    };
    await Promise.all(USERS.filter((user) => user !== seller).map(bid));
    // The page shows the result for a moment.
    while (Date.now() < closesAt + this.#restMs && !this.#isStopping) await sleep(100);
  }

  async #bid(lot: string, bidder: string, amount: number): Promise<void> {
    const number = ++this.#bids;
    const bid = { id: `traffic-${number}`, bidder, amount };
    const sentAt = Date.now();
    const result = await this.#send(`/lots/${lot}/bids`, bid);
    this.receipts.push({ lot, bid, result, sentAt, answeredAt: Date.now() });
    // Some bids are sent again, as if the response had been lost.
    if (number % 5 === 0) checkEqual(`the repetition of ${bid.id}`, await this.#send(`/lots/${lot}/bids`, bid), result);
  }

  async #send(path: string, fields: Readonly<Record<string, string | number>>): Promise<string> {
    const query = new URLSearchParams(Object.entries(fields).map(([name, value]) => [name, String(value)]));
    const start = performance.now();
    let attempts = 0;
    const result = await until(`a response to ${path}?${query.toString()}`, async () => {
      const signal = AbortSignal.timeout(TIMEOUT_MS * ++attempts);
      const response = await fetch(`${anyOf(this.#urls)}${path}?${query.toString()}`, { method: "PUT", signal });
      if (!response.ok) throw new Error(await response.text());
      return String(await response.json());
    });
    this.errors += attempts - 1;
    this.#longestMs = Math.max(this.#longestMs, performance.now() - start);
    return result;
  }
}
