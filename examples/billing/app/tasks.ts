/** The task types, which the web server and the workers share. */
import { Decimal } from "decimal.js";
import type { Classes, Quorate } from "quorate";
import { z } from "zod";

/** Every client gets these, so that a `Decimal` is stored as its string and arrives as a `Decimal`. */
export const classes: Classes = { Decimal: { class: Decimal, fromJSON: (json: string) => new Decimal(json) } };

declare module "quorate" {
  interface StoredClasses {
    Decimal: Decimal;
  }
}

const id = z.string().regex(/^[\w-]{1,64}$/);
const cents = z.bigint().positive().max(100_000_000n);

export const Customer = z.object({
  id,
  email: z.email(),
  cents,
  discount: z.instanceof(Decimal),
  trialEndsAt: z.date(),
});
export type Customer = z.infer<typeof Customer>;

export const Payment = z.object({ id, cents });
export type Payment = z.infer<typeof Payment>;

/** Such as `2030-02`. */
export const Month = z.string().regex(/^\d{4}-(0[1-9]|1[0-2])$/);

export const messages = { paid: Payment, renew: Month, cancel: z.undefined() };

export const options = {
  subscription: { schema: Customer, messages, attempts: 20, steps: { timeoutMs: 30_000 } },
  monthly: { schema: Month.nullable(), attempts: 20 },
};

export function taskTypes(q: Quorate) {
  return {
    subscription: q.tasks.type("subscription", options.subscription),
    monthly: q.tasks.type("monthly", options.monthly),
  };
}

export async function scheduleMonthlyRun(q: Quorate) {
  await q.schedules.put("monthly", { cron: "0 6 1 * *", task: taskTypes(q).monthly, missed: "all" });
}

export function addDays(date: Date, days: number) {
  return new Date(date.getTime() + days * 86_400_000);
}
