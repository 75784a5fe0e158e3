/** The task types of the application. Their steps write to its journal. */
import { type EndedTask, NonRetryableError, type Quorate, snooze } from "../../../src/index.ts";
import type { Entry, Step } from "./history.ts";
import type { Plan, Submission } from "./plan.ts";

export const BOOKING = "booking";
const HOLD_MS = 700;
/** Longer than a successor takes to notice that its predecessor has ended. */
const CLEANUP_MS = 900;

/** What outlasts a worker, as outside services do. */
export interface Outside {
  readonly journal: Entry[];
  readonly followers: Map<string, EndedTask>;
  /** The calls that have been made once, and now succeed. */
  readonly tried: Set<string>;
}

type Subject = Omit<Step, "type">;

export function bookingType(q: Quorate, { hasKeyLimit }: Plan) {
  const whenEnded = { failed: "alert", cancelled: "alert" };
  return q.tasks.type(BOOKING, { attempts: 20, whenEnded, ...(hasKeyLimit && { perKey: { concurrency: 1 } }) });
}

export function startWorkers(q: Quorate, plan: Plan, { journal, followers, tried }: Outside) {
  const isFirst = (call: string): boolean => !tried.has(call) && Boolean(tried.add(call));
  const record = (type: Step["type"], subject: Subject): void => void journal.push({ type, ...subject });
  const options = { attempts: 20 };

  const refund = q.tasks.define(
    "refund",
    (id: string) => (isFirst(`refund ${id}`) ? snooze(CLEANUP_MS) : void journal.push({ type: "refund", id })),
    options,
  );
  const undo = (subject: Subject) => async () => {
    if (isFirst(`undo ${subject.id} ${subject.isDescendant}`)) return snooze(CLEANUP_MS);
    record("undo", subject);
    if (!subject.isDescendant) await refund.submit(subject.id, { labels: { customer: subject.key.customer } });
  };
  const seat = q.tasks.define(
    "seat",
    async (subject: Subject, task) => {
      task.onCancel("undo", undo({ ...subject, isDescendant: true }));
      await task.sleep("hold", 2 * HOLD_MS);
    },
    options,
  );
  const between = q.tasks.define("between", (subject: Subject, task) => task.call("seat", seat, subject), options);

  // An alert's mail fails and has the same follower, which must not loop.
  const mail = q.tasks.define("mail", () => Promise.reject(new NonRetryableError("bounced")), {
    whenEnded: { failed: "alert" },
  });
  const alert = q.tasks.define(
    "alert",
    async (ended: EndedTask, task) => {
      followers.set(task.id, ended);
      if (ended.state === "failed" && ended.type === BOOKING) await task.call("mail", mail, null).catch(() => null);
    },
    options,
  );

  const book = async (input: Submission[] | { readonly continued: Submission[] }, task) => {
    const submissions = "continued" in input ? input.continued : input;
    const { key, descendant, hasCleanup, fails } = submissions.at(-1);
    const subject = { key, id: task.id, items: submissions.map(({ n }) => n) };
    if (hasCleanup) task.onCancel("undo", undo(subject));
    if (!("continued" in input)) {
      await task.step("reserve", () => record("reserve", subject));
      if (descendant === "child") await task.call("seat", seat, subject);
      if (descendant === "grandchild") await task.call("between", between, subject);
      if (descendant === "member") await task.group("seats", seat).add("all", () => [{ input: subject }]);
      if (descendant === "child of an earlier run") {
        await task.spawn("seat", seat, subject);
        return task.continueWith({ continued: submissions });
      }
    }
    await task.sleep("hold", HOLD_MS);
    await task.step("send", () => {
      if (!fails || !isFirst(`send ${task.id}`)) return record("send", subject);
      record("fail", subject);
      throw new NonRetryableError("down");
    });
  };

  const { concurrency } = plan;
  const others = [refund, seat, between, mail, alert].map((type) => type.start({ concurrency }));
  return [bookingType(q, plan).work(book, { concurrency }), ...others].map((each) => each.on("failed", () => null));
}
