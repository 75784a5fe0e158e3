/** The bank's accounts, and the data that its processes exchange. */

/** Transactions use the services, and their accounts, in the order given here, so they cannot deadlock. */
export const SERVICES = ["east", "west"] as const;
export type Service = (typeof SERVICES)[number];

export const ACCOUNTS: Readonly<Record<Service, readonly string[]>> = {
  east: ["ada", "ben", "cleo", "dan", "eva", "finn"],
  west: ["gus", "hana", "ivan", "jo", "kim", "leo"],
};
export const OPENING_BALANCE = 10_000;
export const TOTAL: number = OPENING_BALANCE * Object.values(ACCOUNTS).flat().length;
/** A transfer of this amount or more waits for approval. */
export const LARGE_AMOUNT = 1_000;
export const TRANSACTION_MS = 5_000;

export interface Transfer {
  readonly id: string;
  readonly from: string;
  readonly to: string;
  readonly amount: number;
  readonly protocol: "2pc" | "3pc";
}

/** The final result of a transfer. Both services store it under the transfer's ID. */
export interface Booking extends Transfer {
  readonly status: "booked" | "declined";
  readonly receipt: number;
}

export function serviceOf(account: string): Service | undefined {
  return SERVICES.find((service) => ACCOUNTS[service].includes(account));
}

/** Is equal for a transfer and its repetitions. */
export function identityOf({ id, from, to, amount }: Transfer): string {
  return `${id}.${from}.${to}.${amount}`;
}
