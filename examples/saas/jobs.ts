/** The background jobs of a multi-tenant product. */
import { type EndedTask, NonRetryableError, type Quorate } from "quorate";

export interface Webhook {
  readonly endpoint: string;
  readonly event: string;
}

export interface Booking {
  readonly id: string;
  readonly user: string;
  readonly startsAt: Date;
}

/** The outside services. Each ignores a repeated call with the same idempotency key. */
export interface Services {
  /** Returns the HTTP status. */
  post(webhook: Webhook, idempotencyKey: string): Promise<number>;
  mail(to: string, text: string, idempotencyKey: string): Promise<void>;
}

/** All in ms. */
export interface Times {
  readonly firstRetry: number;
  readonly digestWindow: number;
  readonly digestMaxWait: number;
  readonly reminderLead: number;
}

const MINUTE = 60_000;
export const TIMES: Times = {
  firstRetry: MINUTE,
  digestWindow: 5 * MINUTE,
  digestMaxWait: 30 * MINUTE,
  reminderLead: 60 * MINUTE,
};
const DISABLED = new Date("9999-01-01");

export function defineJobs(q: Quorate, services: Services, times: Times = TIMES) {
  // The tasks of an endpoint run one at a time, and one that backs off holds up the next.
  const webhooks = q.tasks.define(
    "webhook",
    async (webhook: Webhook, task): Promise<void> => {
      const status = await services.post(webhook, task.id);
      if (status < 300) return;
      if (status !== 410 && task.attempt < task.info().maxAttempts) throw new Error(`HTTP ${status}`);
      // The pause comes before the failure, so no later event is sent, and none fails too.
      await webhooks.setLimits(webhook.endpoint, { pausedUntil: DISABLED });
      throw new NonRetryableError(`HTTP ${status}`);
    },
    {
      attempts: 4,
      retry: { baseMs: times.firstRetry, maxMs: 60 * MINUTE },
      perKey: { concurrency: 1, holdWhileWaiting: true },
      whenEnded: { failed: "webhook-notice" },
    },
  );
  const notices = q.tasks.define("webhook-notice", async ({ key, labels, reason }: EndedTask, task) => {
    await services.mail(`admin@${labels?.["tenant"]}`, `Your webhook to ${key} has failed: ${reason}`, task.id);
  });
  const digests = q.tasks.define("digest", async (events: string[], task) => {
    await services.mail(`${task.info().key}`, `News: ${events.join(", ")}`, task.id);
  });
  const reminders = q.tasks.define("reminder", async ({ user, id, startsAt }: Booking, task) => {
    await services.mail(user, `Booking ${id} starts at ${startsAt.toISOString()}`, task.id);
  });

  return {
    start(): void {
      for (const type of [notices, digests, reminders]) type.start({ concurrency: 8 });
      // The notice reports a failure, so the worker need not log it.
      webhooks.start({ concurrency: 8 }).on("failed", () => {});
    },

    async sendWebhook(tenant: string, webhook: Webhook): Promise<void> {
      await webhooks.submit(webhook, { key: webhook.endpoint, labels: { tenant } });
    },

    /** Sends the failed event again, ahead of those that have waited behind it. */
    async enableEndpoint(endpoint: string): Promise<void> {
      for await (const { id } of webhooks.list({ key: endpoint, state: "failed" })) {
        await webhooks.handle(id).retry();
        await webhooks.handle(id).reschedule({ priority: 0 });
      }
      await webhooks.setLimits(endpoint, { pausedUntil: null });
    },

    async notify(tenant: string, user: string, event: string): Promise<void> {
      const debounce = {
        key: user,
        windowMs: times.digestWindow,
        maxWaitMs: times.digestMaxWait,
        collect: { maxItems: 100 },
      };
      await digests.submit([event], { debounce, key: user, labels: { tenant } });
    },

    /** Books or reschedules. */
    async book(tenant: string, booking: Booking): Promise<void> {
      await reminders.submit(booking, {
        runAt: new Date(booking.startsAt.getTime() - times.reminderLead),
        unique: { key: booking.id, until: "finished", onConflict: "replace" },
        labels: { tenant },
      });
    },
  };
}
