/** Every process runs all of this. None owns a lot or a wallet, and none talks to another. */
import { hasCode, type Quorate, storeParticipant } from "quorate";
import { z } from "zod";
import { streamOf } from "../../methods/support/stream.ts";
import { Bid, type Lot, Offer, OPENING_BALANCE, type Sale, STORE_OF } from "./model.ts";

/** Starts the workers, and returns the HTTP API. `east` has the lots and half of the wallets. */
export function startAuction(east: Quorate, west: Quorate, via: string): (request: Request) => Promise<Response> {
  const [eastWallets, westWallets] = [defineWallets(east), defineWallets(west)];
  const walletsOf = (user: string) => (STORE_OF[user] === "east" ? eastWallets : westWallets);
  east.transactions.use(storeParticipant("west", west.kv));

  const lots = east.entities.define("lot", {
    createdBy: ["open"],
    initial: (): Lot => ({ title: "", seller: "", closesAt: 0, status: "open", bids: [] }),
    methods: {
      open(lot, { title, seller, seconds }: Offer) {
        if (lot.state.closesAt > 0) return "exists";
        lot.state = { ...lot.state, title, seller, closesAt: lot.now + 1_000 * seconds };
        lot.setAlarm("close", { at: lot.state.closesAt });
        return "accepted";
      },
      // No call passes a due alarm, so a late bid finds the lot closed.
      bid({ state, now }, bid: Bid) {
        if (state.status !== "open") return "closed";
        if (bid.amount <= (state.bids.at(-1)?.amount ?? 0)) return "too low";
        state.bids.push({ ...bid, at: now, via });
        return "accepted";
      },
      isToPay: ({ state }) => state.status === "closed",
      settle: ({ state }, isPaid: boolean) => (state.status = isPaid ? "paid" : "unpaid"),
    },
    alarms: {
      close(lot) {
        const best = lot.state.bids.at(-1);
        lot.state.status = best ? "closed" : "unsold";
        if (best) lot.submit(payments, { ...best, key: lot.key, seller: lot.state.seller });
      },
    },
  });

  // The lot's status commits with both wallets, so a task that runs again pays nothing.
  const pay = ({ key, seller, bidder, amount }: Sale): Promise<void> =>
    east.transaction(
      async (tx) => {
        if (!(await tx.on(lots).get(key).isToPay())) return;
        const isPaid = await tx.on(walletsOf(bidder)).get(bidder).withdraw(amount);
        if (isPaid) await tx.on(walletsOf(seller)).get(seller).deposit(amount);
        await tx.on(lots).get(key).settle(isPaid);
      },
      { attempts: 10 },
    );
  const payments = east.tasks.define("pay", pay, { attempts: Infinity, retry: () => 500 });
  payments.start();
  lots.start();

  async function* events(key: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    for await (const lot of lots.watch(key, { signal })) yield Buffer.from(`data: ${JSON.stringify(lot)}\n\n`);
  }

  async function route({ method, url, signal }: Request): Promise<Response> {
    const { pathname, searchParams } = new URL(url);
    const [, key, bids] = /^\/lots\/([\w-]{1,64})(\/bids)?$/.exec(pathname) ?? [];
    if (key === undefined) return refuse(404, "use /lots/LOT or /lots/LOT/bids");
    const headers = { "content-type": "text/event-stream" };
    if (method === "GET") return new Response(streamOf(events(key, signal)), { headers });
    if (method !== "PUT") return refuse(405, "use GET or PUT");
    const fields = Object.fromEntries(searchParams);
    if (bids === undefined) return Response.json(await lots.get(key, { callId: "open" }).open(Offer.parse(fields)));
    const bid = Bid.parse(fields);
    return Response.json(await lots.get(key, { callId: `bid/${bid.id}` }).bid(bid));
  }

  return (request) =>
    route(request).catch((error: unknown) => {
      if (error instanceof z.ZodError) return refuse(400, z.prettifyError(error));
      return refuse(hasCode(error, "NOT_FOUND") ? 404 : hasCode(error, "MISMATCH") ? 409 : 503, String(error));
    });
}

function defineWallets(q: Quorate) {
  return q.entities.define("wallet", {
    initial: () => ({ balance: OPENING_BALANCE }),
    methods: {
      deposit: ({ state }, amount: number) => (state.balance += amount),
      withdraw({ state }, amount: number) {
        if (state.balance < amount) return false;
        state.balance -= amount;
        return true;
      },
    },
  });
}

const refuse = (status: number, error: string): Response => Response.json({ error }, { status });
