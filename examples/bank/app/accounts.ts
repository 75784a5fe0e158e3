/** What an account service does in its branch of a transaction. */
import type { ServiceCall } from "quorate";
import type { Ledger } from "./ledger.ts";
import { ACCOUNTS, type Booking, OPENING_BALANCE, type Service, serviceOf, type Transfer } from "./model.ts";

export interface Review {
  readonly earlier: Booking | null;
  readonly isCovered: boolean;
}

export interface StatementRun {
  readonly partition: number;
  readonly fence: string;
  readonly accounts: readonly string[];
}

export async function operate(service: Service, ledger: Ledger, { path, body }: ServiceCall): Promise<unknown> {
  const balanceOf = async (account: string): Promise<number> =>
    Number((await ledger.get(`balance/${account}`)) ?? OPENING_BALANCE);
  const sideOf = ({ from, to, amount }: Transfer): [account: string, change: number] =>
    serviceOf(from) === service ? [from, -amount] : [to, amount];

  switch (path) {
    case "review": {
      const transfer = body as Transfer;
      const [account, change] = sideOf(transfer);
      const earlier = ((await ledger.get(`booking/${transfer.id}`)) ?? null) as Booking | null;
      return { earlier, isCovered: (await balanceOf(account)) + change >= 0 } satisfies Review;
    }
    case "book": {
      const booking = body as Booking;
      const [account, change] = sideOf(booking);
      if (booking.status === "booked") await ledger.put(`balance/${account}`, (await balanceOf(account)) + change);
      await ledger.put(`booking/${booking.id}`, booking);
      return null;
    }
    case "total": {
      let total = 0;
      for (const account of ACCOUNTS[service]) total += await balanceOf(account);
      return total;
    }
    case "statements": {
      // The partition's lock is in the cluster, so q.guard() cannot protect this store. Check the fencing token here.
      const { partition, fence, accounts } = body as StatementRun;
      const highest = ((await ledger.get(`fence/${partition}`)) ?? "0") as string;
      if (BigInt(fence) < BigInt(highest)) throw new Error(`partition ${partition} has a later owner`);
      await ledger.put(`fence/${partition}`, fence);
      for (const account of accounts)
        await ledger.put(`statement/${account}`, { balance: await balanceOf(account), at: Date.now() });
      return null;
    }
    default:
      throw new Error(`unknown operation "${path}": use review, book, total or statements`);
  }
}
