import express from "express";
import { connect, put, QuorateError } from "quorate";

const q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");
const app = express();

async function pay(invoice: string): Promise<string> {
  await using lock = await q.lock(invoice).tryAcquire({ timeoutMs: 10_000 });
  if (lock === null) return "in progress";
  const key = `${invoice}/paid`;
  const once = q.kv.if({ key, exists: false }).then(put(key, new Date().toISOString()));
  const { succeeded } = await once.commit({ lock });
  return succeeded ? "paid" : "already paid";
}

app.post("/invoices/:id/pay", async (request, response) => {
  try {
    const status = await pay(`invoice/${encodeURIComponent(request.params.id)}`);
    response.status(status === "in progress" ? 409 : 200).json({ status });
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    // Retrying is safe, even after OUTCOME_UNKNOWN.
    response.status(503).json({ error: error.code });
  }
});

app.listen(Number(process.env.PORT ?? 8080), "127.0.0.1");
