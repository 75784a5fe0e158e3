/** Defines the argument validation rules that queues, topics and tasks share. */

import type { CallOptions } from "../../client/connection/store.ts";
import { NO_INDEX, type Rule, type Spec } from "../../shared/arguments/check.ts";
import { jsonValue } from "../../shared/arguments/json.ts";
import * as is from "../../shared/arguments/rules.ts";
import { delay } from "../../shared/arguments/times.ts";

export const prefetchCount: Rule = is.integer(1, 1_000);

export const pollInterval: Rule = is.numeric("10 milliseconds or more", (ms) => ms >= 10);

export const messageHeaders: Rule = is.recordOf(jsonValue);

export const RECEIVE: Spec<CallOptions & { max: number }> = { ...is.CALL, max: is.integer(1), [NO_INDEX]: true };

export const REDELIVER: Spec<{ delayMs: number }> = { delayMs: delay, [NO_INDEX]: true };

export const shutdownPolicy: Rule = is.oneOf("finish", "requeue");
