/** The background jobs of a multi-tenant product. */
import type { EndedTask, Quorate } from "quorate";

export interface Webhook {
  readonly endpoint: string;
  /** The ID of the event. */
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
  post(webhook: Webhook, idempotencyKey: string, signal: AbortSignal): Promise<number>;
  mail(to: string, text: string, idempotencyKey: string): Promise<void>;
  /** Alerts an operator. */
  page(text: string, idempotencyKey: string): Promise<void>;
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
const TIMEOUT_MS = 10_000;
/** Four attempts send an event, and the fifth disables its endpoint. */
const ROUND = 5;
const GONE = 410;
const DISABLED = new Date("9999-01-01");

export function defineJobs(q: Quorate, services: Services, times: Times = TIMES) {
  const alerts = q.tasks.define(
    "alert",
    ({ type, labels, reason }: EndedTask, task) =>
      services.page(`A ${type} of ${labels?.["tenant"]} has failed: ${reason}`, task.id),
    { attempts: Infinity },
  );
  // These attempts outlast an outage of about an hour.
  const mailing = { attempts: 30, runMs: TIMEOUT_MS, whenEnded: { failed: alerts } };

  // The tasks of an endpoint run one at a time. An event never fails, because the next one would then overtake it.
  const webhooks = q.tasks.define(
    "webhook",
    async (webhook: Webhook, task): Promise<void> => {
      // The last attempt of a round sends nothing, so that crashes and timeouts count too.
      if (task.attempt % ROUND !== 0) {
        const status = await services.post(webhook, task.id, task.signal);
        if (status < 300) return;
        if (status !== GONE) throw new Error(`HTTP ${status}`);
      }
      await disabling.submit(webhook.endpoint, { id: `${task.id}/${task.attempt}`, labels: task.info().labels });
      throw new Error("the endpoint is disabled");
    },
    {
      attempts: Infinity,
      retry: (attempt) => times.firstRetry * 2 ** Math.max(0, (attempt % ROUND) - 1),
      runMs: TIMEOUT_MS,
      perKey: { concurrency: 1, holdWhileWaiting: true },
    },
  );
  const disabling = q.tasks.define(
    "disabling",
    async (endpoint: string, task): Promise<void> => {
      const admin = `admin@${task.info().labels["tenant"]}`;
      await task.step("pause", () => webhooks.setLimits(endpoint, { pausedUntil: DISABLED }));
      await task.step("tell", ({ key }) => services.mail(admin, `Your webhook to ${endpoint} is disabled`, key));
    },
    mailing,
  );
  const digests = q.tasks.define(
    "digest",
    // A repeated notify() has added its event again.
    (events: string[], task) =>
      services.mail(`${task.info().key}`, `News: ${[...new Set(events)].join(", ")}`, task.id),
    mailing,
  );
  const reminders = q.tasks.define(
    "reminder",
    ({ user, id, startsAt }: Booking, task) => {
      const text = `Booking ${id} starts at ${startsAt.toISOString()}`;
      // Saving a booking again within its last hour runs a second task, so the key is not the task's ID.
      return services.mail(user, text, `${task.info().labels["tenant"]}/${id}/${startsAt.getTime()}`);
    },
    mailing,
  );

  return {
    start(): void {
      alerts.start();
      // A notice or an alert reports what keeps failing, so the workers need not log each attempt.
      for (const type of [webhooks, disabling, digests, reminders])
        type.start({ concurrency: 8 }).on("failed", () => {});
    },

    async sendWebhook(tenant: string, webhook: Webhook): Promise<void> {
      const { endpoint, event } = webhook;
      await webhooks.submit(webhook, { id: `${tenant} ${endpoint} ${event}`, key: endpoint, labels: { tenant } });
    },

    async enableEndpoint(endpoint: string): Promise<void> {
      await webhooks.setLimits(endpoint, { pausedUntil: null });
    },

    /** Equal texts in one digest count as one event. */
    async notify(tenant: string, user: string, event: string): Promise<void> {
      const debounce = {
        key: `${tenant}/${user}`,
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
        unique: { key: `${tenant}/${booking.id}`, until: "finished", onConflict: "replace" },
        labels: { tenant },
      });
    },
  };
}
