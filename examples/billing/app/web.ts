/** The HTTP API. A row and its task or message are written in one transaction, so neither exists without the other. */
import { createServer, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";
import { Decimal } from "decimal.js";
import { eq, sql } from "drizzle-orm";
import { createDashboard } from "quorate/dashboard";
import { fromDrizzle, type PostgresQuorate } from "quorate/postgres";
import { z } from "zod";
import { customers, type Database, payments } from "./database.ts";
import { addDays, Customer, Month, Payment, taskTypes } from "./tasks.ts";

const id = Customer.shape.id;
const cents = z.coerce.bigint().pipe(Customer.shape.cents);
const trialEndsAt = z.coerce
  .date()
  .min(new Date(0))
  .refine((date) => date < addDays(new Date(), 366), "A trial lasts at most a year")
  .default(() => addDays(new Date(), 14));
/** The share that renewals cost less, such as `0.15`. */
const discount = z
  .string()
  .regex(/^0(\.\d{1,4})?$/)
  .default("0")
  .transform((text) => new Decimal(text));
const Signup = Customer.extend({ cents, discount, trialEndsAt });
const Webhook = Payment.extend({ cents, customer: id });

export function createWeb(q: PostgresQuorate, db: Database) {
  const { subscription, monthly } = taskTypes(q);

  async function signUp(customer: Customer) {
    return await db.transaction(async (trx) => {
      const tx = q.inTransaction(fromDrizzle(trx, sql));
      const added = await trx
        .insert(customers)
        .values({ ...customer, status: "trial" })
        .onConflictDoNothing();
      if (added.rowCount === 0) return "already signed up";
      const labels = { customer: customer.id };
      await tx.submit(subscription, customer, { id: customer.id, labels });
      return "signed up";
    });
  }

  async function recordPayment({ customer, ...payment }: z.infer<typeof Webhook>) {
    return await db.transaction(async (trx) => {
      const tx = q.inTransaction(fromDrizzle(trx, sql));
      const added = await trx
        .insert(payments)
        .values({ ...payment, customer })
        .onConflictDoNothing();
      if (added.rowCount === 0) return "already recorded";
      await tx.send(subscription.handle(customer), "paid", payment, { labels: { customer } });
      return "recorded";
    });
  }

  async function cancel(id: string) {
    const [customer] = await db.select().from(customers).where(eq(customers.id, id));
    if (customer === undefined) return undefined;
    if (customer.status === "ended") return "already ended";
    await subscription.handle(id).send("cancel", undefined, { id: "cancel" });
    return "cancelling";
  }

  async function show(id: string) {
    const [customer] = await db.select().from(customers).where(eq(customers.id, id));
    const rows = await db.select().from(payments).where(eq(payments.customer, id)).orderBy(payments.id);
    const lines = rows.map((row) => `  ${row.id}: ${row.cents} cents${row.refunded ? ", refunded" : ""}`);
    return customer && [`${id}: ${customer.status}`, ...lines].join("\n");
  }

  /** Returns the response's text, or undefined for an unknown path or customer. */
  async function route(request: IncomingMessage) {
    const { pathname, searchParams } = new URL(request.url ?? "/", "http://localhost");
    const form = Object.fromEntries([...searchParams, ...new URLSearchParams(await text(request))]);
    switch (`${request.method} ${pathname}`) {
      case "POST /signup":
        return await signUp(Signup.parse(form));
      case "POST /webhook":
        return await recordPayment(Webhook.parse(form));
      case "POST /cancel":
        return await cancel(id.parse(form.id));
      case "GET /customer":
        return await show(id.parse(form.id));
      case "POST /run":
        return `submitted the task ${(await monthly.submit(Month.parse(form.month))).id}`;
      case "POST /pause":
        return (await q.schedules.pause("monthly")) ? "paused" : undefined;
      case "POST /resume":
        return (await q.schedules.resume("monthly")) ? "resumed" : undefined;
      default:
        return undefined;
    }
  }

  const dashboard = createDashboard({ client: q, basePath: "/dashboard" });
  return createServer((request, response) => {
    if (request.url?.startsWith("/dashboard")) return dashboard(request, response);
    route(request).then(
      (body) => response.writeHead(body === undefined ? 404 : 200).end(`${body ?? "not found"}\n`),
      (error: unknown) => {
        if (error instanceof z.ZodError) return response.writeHead(400).end(`${z.prettifyError(error)}\n`);
        console.error(error);
        return response.writeHead(500).end("the request failed: repeat it\n");
      },
    );
  }).on("close", () => void dashboard.close());
}
