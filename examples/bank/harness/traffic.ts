/** Customers who send transfers through the gateway, and remember what the bank acknowledged. */
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { checkEqual } from "../../methods/support/check.ts";
import { say } from "../../methods/support/supervised.ts";
import { until } from "../../methods/support/until.ts";
import { ACCOUNTS, type Booking, LARGE_AMOUNT, type Transfer } from "../app/model.ts";

export const ATTEMPTS = 5;
const CUSTOMERS = 2;

export class Traffic {
  readonly acknowledged: Map<string, Booking> = new Map();
  /** The transfers that were not acknowledged in `ATTEMPTS` attempts. They may have been booked. */
  readonly failed: Transfer[] = [];
  sent = 0;
  retried = 0;
  readonly #url: string;
  readonly #customers: Promise<void>[];
  /** The number of each customer's last acknowledged transfer. */
  readonly #latest = Array.from({ length: CUSTOMERS }, () => 0);
  #acknowledgedAt = performance.now();
  #pauseMs = 0;
  #isStopping = false;

  constructor(url: string, restMs: number) {
    this.#url = url;
    this.#customers = this.#latest.map((_, customer) => this.#run(customer, restMs));
  }

  /** Waits until every customer has completed a new transfer. Returns the longest time without any since the last call. */
  async recovered(): Promise<number> {
    const { sent } = this;
    await until("transfers to succeed", async () => this.#latest.every((number) => number > sent));
    const pauseMs = this.#pauseMs;
    this.#pauseMs = 0;
    return pauseMs;
  }

  /** Also completes the failed transfers, so that none can be booked during the final check. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#customers);
    for (const transfer of this.failed)
      this.acknowledged.set(transfer.id, await until(`the result of ${transfer.id}`, () => this.#send(transfer)));
  }

  async #run(customer: number, restMs: number): Promise<void> {
    while (!this.#isStopping) {
      const number = ++this.sent;
      const transfer = createTransfer(number);
      const booking = await this.#sendWithRetries(transfer);
      if (booking === null) {
        this.failed.push(transfer);
        continue;
      }
      this.acknowledged.set(transfer.id, booking);
      this.#latest[customer] = number;
      this.#pauseMs = Math.max(this.#pauseMs, performance.now() - this.#acknowledgedAt);
      this.#acknowledgedAt = performance.now();
      // Some transfers are sent again, as if the response had been lost.
      const repeated = number % 5 === 1 ? await this.#send(transfer).catch(() => null) : null;
      if (repeated !== null) checkEqual(`the repetition of ${transfer.id}`, repeated, booking);
      await sleep(randomInt(2 * restMs));
    }
  }

  async #sendWithRetries(transfer: Transfer): Promise<Booking | null> {
    for (let attempt = 1; attempt <= ATTEMPTS; attempt++) {
      try {
        return await this.#send(transfer);
      } catch (error) {
        if (attempt === 1) this.retried++;
        await sleep(500 * attempt);
        say(`  ${transfer.id}, attempt ${attempt} of ${ATTEMPTS}: ${(error as Error).message}`);
      }
    }
    return null;
  }

  async #send(transfer: Transfer, resource: string = "transfers"): Promise<Booking> {
    const { id, from, to, amount, protocol } = transfer;
    const url = `${this.#url}/${resource}/${id}?from=${from}&to=${to}&amount=${amount}&protocol=${protocol}`;
    const response = await fetch(url, { method: "PUT" });
    const body: unknown = await response.json();
    if (!response.ok) throw new Error((body as { error: string }).error);
    return response.status === 202 ? await this.#send(transfer, "approvals") : (body as Booking);
  }
}

function createTransfer(number: number): Transfer {
  const [east = "", west = ""] = [ACCOUNTS.east, ACCOUNTS.west].map((names) => names[randomInt(names.length)]);
  return {
    id: `traffic-${number}`,
    ...(randomInt(2) === 0 ? { from: east, to: west } : { from: west, to: east }),
    amount: randomInt(1, 100) + (number % 7 === 3 ? LARGE_AMOUNT : 0),
    protocol: number % 2 === 0 ? "2pc" : "3pc",
  };
}
