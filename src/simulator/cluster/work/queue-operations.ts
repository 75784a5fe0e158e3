/** Programs that send messages, and programs that receive them: some slow, some failing, some gone for a while. */

import { hasCode } from "../../../client/context/operation-context.ts";
import { json } from "../../../client/kv/codec.ts";
import { putOp } from "../../../client/kv/requests.ts";
import type { Consumer } from "../../../client/work/queue/consumer.ts";
import type { Delivery } from "../../../client/work/queue/delivery.ts";
import type { Queue } from "../../../client/work/queue/queue.ts";
import type { RequestOp } from "../../../shared/wire/kv.ts";
import type { WorkPlan } from "../plan/work-plan.ts";
import type { Role, Use, User } from "../recipes/client-context.ts";
import { fateOf } from "../recipes/write-outcome.ts";
import { DONE_PREFIX, type Given, GUARDED_PREFIX, REJECTED_PREFIX } from "./history.ts";
import type { Message } from "./recorder.ts";

/** Nobody sends while so many messages may be waiting. */
const MOST_WAITING = 6;
const MOST_DELAY_MS = 400;
const POLL_MS = 300;
const AGAIN_MS = 60;
/** A message is held no longer; or it is not known whether what was written was written. */
const LOST: readonly string[] = ["FENCED", "SESSION_LOST", "OUTCOME_UNKNOWN"];

/** Of a run with such plans. */
export function workPlanOf({ stage }: User): WorkPlan {
  const { work } = stage.plan;
  if (work === null) throw new Error("a plan has uses of work, and says nothing about it");
  return work;
}

export const useQueue: Use = (user) => sendSome(user, "mail", () => null);

export const useLines: Use = (user) => sendSome(user, "lines", () => `k${user.random.below(workPlanOf(user).keys)}`);

function queueOf(user: User, name: string): Queue<Message> {
  const { lanes, attempts, maxLength } = workPlanOf(user);
  const limit = maxLength === null ? {} : { maxLength };
  return user.kept(`queue ${name}`, () =>
    user.quorate.queue(name, { codec: json<Message>(), partitions: lanes, attempts, ...limit }),
  );
}

async function sendSome(user: User, name: string, keyOf: () => string | null): Promise<void> {
  const { random, stage } = user;
  while (stage.work.backlog(name) > MOST_WAITING && !stage.calm) await user.sleep(AGAIN_MS);
  if (!stage.calm && random.chance(0.1)) await replaySome(user, name);
  await Promise.all(Array.from({ length: 1 + random.below(4) }, () => sendOne(user, name, keyOf())));
  // A steady flow of single messages leads to direct handoffs.
  const { chance, pauseMs } = workPlanOf(user).steadyFlow;
  for (let left = name !== "lines" && random.chance(chance) ? 20 : 0; left > 0; left--) {
    if (stage.calm || stage.work.backlog(name) > MOST_WAITING) return;
    await user.sleep(pauseMs);
    await sendOne(user, name, keyOf());
  }
}

/** One with an id is sent until it is known that it was. */
async function sendOne(user: User, name: string, key: string | null): Promise<void> {
  const { random, stage, life } = user;
  const { sharedIds, ballast } = workPlanOf(user);
  const queue = queueOf(user, name);
  const id = random.chance(sharedIds) ? `i${Math.floor(stage.nextUse(`id of ${name}`) / 2)}` : null;
  const delayMs = random.chance(0.15) ? random.between(1, MOST_DELAY_MS) : 0;
  const priority = key === null && random.chance(0.3) ? { priority: random.below(10) } : {};
  for (;;) {
    const send = stage.work.send(life, name, { key, id, isDelayed: delayMs > 0 });
    const options = { ...priority, ...(key === null ? {} : { key }), ...(id === null ? {} : { id }), delayMs };
    const message = { number: send.number, ballast: "x".repeat(ballast) };
    try {
      stage.work.sent(send, await queue.send(message, { ...options, ...user.patience() }));
      return;
    } catch (error) {
      const fate = fateOf(error);
      stage.work.over(send, fate);
      if (id === null || fate !== "unknown") throw error;
      await user.sleep(AGAIN_MS);
    }
  }
}

async function replaySome(user: User, name: string): Promise<void> {
  const { deadLetters } = queueOf(user, name);
  try {
    for await (const { token } of deadLetters.list(user.limited())) {
      if (user.random.chance(0.5)) await deadLetters.replay(token);
    }
  } catch (error) {
    // The revision that was listed is forgotten: as with all that is read in pages.
    if (!hasCode(error, "COMPACTED")) throw error;
  }
}

/** Receives all its life, with one consumer after the other. */
export function consume(name: string): Role {
  return async (user) => {
    const { visibilityMs, prefetch, consumerLifeMs } = workPlanOf(user);
    const { clock } = user.life;
    const held = visibilityMs === null ? {} : { visibilityMs };
    for (;;) {
      const consumer = queueOf(user, name).consumer({ prefetch, pollMs: POLL_MS, ...held });
      const until = clock.now() + user.random.between(POLL_MS, consumerLifeMs);
      while (clock.now() < until) {
        for (const delivery of await receive(user, consumer)) {
          work(user, name, delivery).catch((error: unknown) => user.stage.unexpected(user.life, name, error));
        }
      }
      await consumer.close();
    }
  };
}

async function receive(user: User, consumer: Consumer<Message>): Promise<readonly Delivery<Message>[]> {
  try {
    return await consumer.receive({ max: 1 + user.random.below(3), timeoutMs: workPlanOf(user).receiveMs });
  } catch (error) {
    if (hasCode(error, "TIMEOUT")) return [];
    throw error;
  }
}

/** Works on a message for a while, and says what becomes of it. */
async function work(user: User, queue: string, delivery: Delivery<Message>): Promise<void> {
  const { stage, life, random } = user;
  const { failing, retryMs, visibilityMs } = workPlanOf(user);
  const { holding, given } = stage.work.delivered(life, queue, delivery);
  try {
    for (let steps = random.below(3); steps > 0; steps--) {
      await user.sleep(stage.plan.holdMs);
      if (random.chance(0.3)) await delivery.write([mark(`${GUARDED_PREFIX}${queue}/${delivery.token}`, given)]);
      if (random.chance(0.2)) delivery.extend();
    }
  } catch (error) {
    if (!hasCode(error, ...LOST)) throw error;
    // Some do not listen, and say that they are done.
    if (random.chance(0.5)) return;
  }
  const fails = !stage.calm && random.chance(failing);
  // Forgotten: it comes again when its time is over.
  if (fails && visibilityMs !== null && random.chance(0.3)) return;
  const how = !fails ? "ack" : random.chance(0.3) ? "reject" : "retry";
  stage.work.settling(life, holding, given, how);
  try {
    if (how === "ack") await delivery.ack([mark(`${DONE_PREFIX}${queue}/${given.index}`, given)]);
    else if (how === "retry") await delivery.retry({ delayMs: random.chance(0.5) ? 0 : random.between(0, retryMs) });
    else await delivery.reject("not wanted", [mark(`${REJECTED_PREFIX}${queue}/${given.index}`, given)]);
    stage.work.settled(given, "acknowledged");
  } catch (error) {
    if (!hasCode(error, ...LOST)) throw error;
    stage.work.settled(given, fateOf(error));
  }
}

function mark(key: string, { index }: Given): RequestOp {
  return putOp(key, `${index}`);
}
