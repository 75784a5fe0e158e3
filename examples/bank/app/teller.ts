/** The customers' HTTP API, and the workflow for large transfers. */
import { hasCode, put, type Quorate } from "quorate";
import { ACCOUNTS, type Booking, identityOf, LARGE_AMOUNT, serviceOf, TRANSACTION_MS, type Transfer } from "./model.ts";
import { refuseOtherPages } from "./other-sites.ts";
import { book, type Services } from "./transfers.ts";

export function startTeller(
  q: Quorate,
  services: Services,
): { serve: (request: Request) => Promise<Response>; worker: AsyncDisposable } {
  const large = q.tasks.define(
    "large-transfer",
    async (transfer: Transfer, task) => {
      await task.receive("approval");
      return await task.step("book", () => book(q, services, transfer));
    },
    { attempts: 1_000, retry: { baseMs: 200, maxMs: 2_000 } },
  );

  /** An ID belongs to the first transfer that uses it, also while that waits for approval. */
  async function claimId(transfer: Transfer): Promise<boolean> {
    const [key, identity] = [`transfers/${transfer.id}`, identityOf(transfer)];
    const { succeeded } = await q.kv.if({ key, exists: false }).then(put(key, identity)).commit();
    return succeeded || (await q.kv.get(key))?.value === identity;
  }

  async function submit(transfer: Transfer): Promise<Booking | null> {
    if (transfer.amount < LARGE_AMOUNT) return await book(q, services, transfer);
    const handle = await large.submit(transfer, { id: identityOf(transfer) });
    const { state } = await handle.status();
    return ["done", "failed", "cancelled"].includes(state) ? await handle.result() : null;
  }

  async function approve(transfer: Transfer): Promise<Booking> {
    const handle = large.handle(identityOf(transfer));
    await handle.send("approval", true, { id: "approval" }).catch((error: unknown) => {
      if (!hasCode(error, "TASK_FINISHED")) throw error;
    });
    return await handle.result({ timeoutMs: TRANSACTION_MS });
  }

  async function serve(request: Request): Promise<Response> {
    const url = new URL(request.url);
    const [, resource, id] = /^\/(transfers|approvals)\/([\w-]{1,64})$/.exec(url.pathname) ?? [];
    if (request.method !== "PUT" || id === undefined)
      return refuse(404, "use PUT /transfers/ID or /approvals/ID, with an ID of up to 64 letters, digits, - and _");
    const transfer = parse(id, url.searchParams);
    if (typeof transfer === "string") return refuse(400, transfer);
    try {
      if (resource === "transfers" && !(await claimId(transfer)))
        return refuse(409, `${id} is another transfer: use a new ID`);
      const booking = await (resource === "transfers" ? submit(transfer) : approve(transfer));
      if (booking === null)
        return Response.json({ status: "pending", approval: `/approvals/${id}${url.search}` }, { status: 202 });
      return Response.json(booking);
    } catch (error) {
      if (hasCode(error, "TASK_UNKNOWN")) return refuse(404, `no large transfer matches ${id}: submit it first`);
      if (hasCode(error, "TASK_FAILED", "TASK_CANCELLED"))
        return refuse(409, `${String(error)}: see its task in the dashboard`);
      return refuse(503, `${String(error)}: repeat the request with the same ID`);
    }
  }

  return { serve: async (request) => refuseOtherPages(request) ?? (await serve(request)), worker: large.start() };
}

/** Returns the transfer, or what is wrong with it. */
function parse(id: string, query: URLSearchParams): Transfer | string {
  const { from = "", to = "", amount = "", protocol = "2pc" } = Object.fromEntries(query);
  if (serviceOf(from) === undefined || serviceOf(to) === undefined || serviceOf(from) === serviceOf(to))
    return `from=${from}, to=${to}: give one of ${ACCOUNTS.east.join(", ")}, and one of ${ACCOUNTS.west.join(", ")}`;
  if (!/^[1-9]\d{0,8}$/.test(amount)) return `amount=${amount}: give a whole number from 1 to 999999999`;
  if (protocol !== "2pc" && protocol !== "3pc") return `protocol=${protocol}: give 2pc or 3pc`;
  return { id, from, to, amount: Number(amount), protocol };
}

function refuse(status: number, error: string): Response {
  return Response.json({ error }, { status });
}
