import { z } from "zod";

/** The store that has each user's wallet. */
export const STORE_OF: Readonly<Record<string, string>> = { ada: "east", ben: "east", cleo: "west", dan: "west" };
export const OPENING_BALANCE = 10_000;

export type Offer = { title: string; seller: string; seconds: number };
export type Bid = { id: string; bidder: string; amount: number };
export type Sale = Bid & { key: string; seller: string };
export type Status = "open" | "closed" | "paid" | "unpaid" | "unsold";
export type Lot = Omit<Offer, "seconds"> & { closesAt: number; status: Status; bids: StoredBid[] };
export type StoredBid = Bid & { at: number; via: string };

const user = z.enum(Object.keys(STORE_OF));
// Bids must rise, so a lot has at most 500, which fit into its state.
const number = z.coerce.number().int().min(1).max(500);
export const Offer: z.ZodType<Offer> = z.object({ title: z.string().min(1).max(60), seller: user, seconds: number });
export const Bid: z.ZodType<Bid> = z.object({ id: z.string().regex(/^[\w-]{1,64}$/), bidder: user, amount: number });
