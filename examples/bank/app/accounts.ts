/** What an account service does in its branch of a transaction. */
import { type ServiceCall, type ServiceWork, serviceOperation, serviceOperations } from "quorate";
import { z } from "zod";
import type { Ledger } from "./ledger.ts";
import { ACCOUNTS, type Booking, OPENING_BALANCE, type Service, serviceOf, type Transfer } from "./model.ts";

type Books = Ledger & { readonly service: Service };
type StatementRun = { partition: number; fence: string; accounts: string[] };

const balanceOf = async (books: Books, account: string): Promise<number> =>
  Number((await books.get(`balance/${account}`)) ?? OPENING_BALANCE);
const sideOf = ({ service }: Books, { from, to, amount }: Transfer): [account: string, change: number] =>
  serviceOf(from) === service ? [from, -amount] : [to, amount];

const operations = {
  async review(books: Books, transfer: Transfer): Promise<{ earlier: Booking | null; isCovered: boolean }> {
    const [account, change] = sideOf(books, transfer);
    const earlier = ((await books.get(`booking/${transfer.id}`)) ?? null) as Booking | null;
    return { earlier, isCovered: (await balanceOf(books, account)) + change >= 0 };
  },
  async book(books: Books, booking: Booking): Promise<void> {
    const [account, change] = sideOf(books, booking);
    if (booking.status === "booked") await books.put(`balance/${account}`, (await balanceOf(books, account)) + change);
    await books.put(`booking/${booking.id}`, booking);
  },
  async total(books: Books): Promise<number> {
    let total = 0;
    for (const account of ACCOUNTS[books.service]) total += await balanceOf(books, account);
    return total;
  },
  async statements(this: void, books: Books, { partition, fence, accounts }: StatementRun): Promise<void> {
    // The partition's lock is in the cluster, so { lock } cannot protect this store. Check the fencing token here.
    const highest = ((await books.get(`fence/${partition}`)) ?? "0") as string;
    if (BigInt(fence) < BigInt(highest)) throw new Error(`partition ${partition} has a later owner`);
    await books.put(`fence/${partition}`, fence);
    for (const account of accounts)
      await books.put(`statement/${account}`, { balance: await balanceOf(books, account), at: Date.now() });
  },
};
/** Coordinators import only this type. */
export type Accounts = ServiceWork<Books, typeof operations>;

const input = z.object({ partition: z.int(), fence: z.string().regex(/^\d+$/), accounts: z.array(z.string()) });
const work = serviceOperations({ ...operations, statements: serviceOperation(operations.statements, { input }) });

export function operate(service: Service, ledger: Ledger, call: ServiceCall): Promise<unknown> {
  return work({ ...ledger, service }, call);
}
