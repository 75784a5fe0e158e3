/** One workflow per customer handles that customer's events in turn, so a refund cannot overlap a charge. */
import type { Quorate, RunningTask } from "quorate";
import type { Accounts } from "./database.ts";
import type { Provider } from "./provider.ts";
import { addDays, type Customer, type messages, type Payment, taskTypes } from "./tasks.ts";

type Subscription = RunningTask<unknown, typeof messages>;

export function createHandlers(q: Quorate, accounts: Accounts, provider: Provider) {
  const types = taskTypes(q);

  async function subscription(customer: Customer, task: Subscription) {
    const first = await trial(customer, task);
    if (first !== null) await renewals(customer, first, task);
    const endedAt = await task.step("end", async () => {
      await accounts.setStatus(customer.id, "ended");
      return new Date();
    });

    // A checkout that was still open can be paid after the end.
    for (;;) {
      const late = await task.receive("paid", { timeoutAt: addDays(endedAt, 3) });
      if (late === null) return;
      await refund(late, task);
    }
  }

  /** Returns the first payment, or null if the trial is cancelled or runs out. */
  async function trial(customer: Customer, task: Subscription) {
    for (const days of [7, 1, 0]) {
      const due = addDays(customer.trialEndsAt, -days);
      if (days > 0 && due.getTime() < task.info().submittedAt) continue; // The trial is too short for this reminder.
      const event = await task.race({
        paid: task.receive("paid"),
        cancel: task.receive("cancel"),
        due: task.sleep(`${days} days left`, due),
      });
      if (event.winner === "paid") return event.value;
      if (event.winner === "cancel") return null;
      await mail(customer, days > 0 ? `Days left in your trial: ${days}` : "Your trial has ended", task);
    }
    return null;
  }

  /** Charges for each month, until the customer cancels or the card is declined. */
  async function renewals(customer: Customer, first: Payment, task: Subscription) {
    await task.step("activate", () => accounts.setStatus(customer.id, "active"));
    const cents = customer.cents - BigInt(customer.discount.times(String(customer.cents)).toFixed(0));
    for (let latest = first; ;) {
      const event = await task.race({
        renew: task.receive("renew"),
        paid: task.receive("paid"),
        cancel: task.receive("cancel"),
      });
      if (event.winner === "cancel") return await refund(latest, task);
      if (event.winner === "paid") {
        await refund(event.value, task); // The customer has gone through the checkout twice.
        continue;
      }
      const payment = await task.step(`charge ${event.value}`, async (step) => {
        const charged = await provider.charge(customer.id, cents, step);
        if (charged !== null) await accounts.addPayment(customer.id, charged);
        return charged;
      });
      if (payment === null) return await mail(customer, "Your card was declined", task);
      latest = payment;
    }
  }

  async function refund(payment: Payment, task: Subscription) {
    await task.step(`refund ${payment.id}`, async (step) => {
      await provider.refund(payment, step);
      await accounts.markRefunded(payment.id);
    });
  }

  async function mail(customer: Customer, subject: string, task: Subscription) {
    await task.step(`mail "${subject}"`, (step) => provider.mail(customer.email, subject, step));
  }

  /** Bills the given month, or that of the schedule. The message's ID makes it safe to repeat a run. */
  async function monthly(given: string | null, task: RunningTask) {
    const { submittedAt, scheduledAt = submittedAt } = task.info();
    const month = given ?? new Date(scheduledAt).toISOString().slice(0, 7);
    const due = await accounts.dueOn(new Date(month));
    const failures: string[] = [];
    for (const id of due) {
      // A failed subscription refuses the message, which must not hold up the other customers.
      const sent = types.subscription.handle(id).send("renew", month, { id: `renew ${month}` });
      await sent.catch((error: unknown) => failures.push(`${id}: ${String(error)}`));
    }
    if (failures.length > 0) throw new Error(`${failures.length} customers were not billed, such as ${failures[0]}`);
    return { month, customers: due.length };
  }

  return { subscription, monthly };
}
