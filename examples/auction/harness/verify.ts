/** The final check, which compares the stored lots and wallets with what the bidders were told. */
import { check, checkEqual } from "../../methods/support/check.ts";
import { type Bid, type Lot, OPENING_BALANCE, STORE_OF } from "../app/model.ts";

export interface Receipt {
  readonly lot: string;
  readonly bid: Bid;
  readonly result: string;
  readonly sentAt: number;
  readonly answeredAt: number;
}

export function verifyLot(key: string, { bids, closesAt, status }: Lot, receipts: readonly Receipt[]): void {
  const ends = bids.length === 0 ? ["unsold"] : ["paid", "unpaid"];
  check(ends.includes(status), `${key} is ${status}, with ${bids.length} bids`);
  for (const [index, { id, amount, at }] of bids.entries()) {
    check(amount > (bids[index - 1]?.amount ?? 0), `${id} does not exceed the bid before it`);
    check(at < closesAt, `${id} was stored after the deadline of ${key}`);
  }
  for (const { bid, result, sentAt, answeredAt } of receipts) {
    const stored = bids.filter(({ id }) => id === bid.id).map(({ id, bidder, amount }) => ({ id, bidder, amount }));
    checkEqual(`the stored copies of ${bid.id} (${result})`, stored, result === "accepted" ? [bid] : []);
    if (result === "closed") check(answeredAt >= closesAt, `${key} was closed for ${bid.id} before its deadline`);
    else check(sentAt < closesAt, `${key} was open for ${bid.id} after its deadline`);
    const wasOutbid = bids.some(({ amount, at }) => amount >= bid.amount && at <= answeredAt);
    if (result === "too low") check(wasOutbid, `${bid.id} was refused, but was the best bid`);
  }
}

export function verifyWallets(lots: readonly Lot[], balances: ReadonlyMap<string, number>): void {
  const users = Object.keys(STORE_OF);
  const total = [...balances.values()].reduce((sum, balance) => sum + balance, 0);
  checkEqual("the total", total, users.length * OPENING_BALANCE);
  // A payment that was made twice keeps the total, but not these sums.
  for (const user of users) {
    let expected = OPENING_BALANCE;
    for (const { status, seller, bids } of lots) {
      const best = bids.at(-1);
      if (status === "paid" && best) expected += best.amount * (Number(seller === user) - Number(best.bidder === user));
    }
    checkEqual(`the balance of ${user}`, balances.get(user), expected);
  }
}

export function isPaidAcrossStores({ status, seller, bids }: Lot): boolean {
  return status === "paid" && STORE_OF[seller] !== STORE_OF[bids.at(-1)?.bidder ?? seller];
}
