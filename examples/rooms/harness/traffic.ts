/** Simulated users, who write in every room and remember what the chat has acknowledged. */
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { checkEqual } from "../../methods/support/check.ts";
import { say } from "../../methods/support/supervised.ts";
import { until } from "../../methods/support/until.ts";
import { type Draft, type Message, ROOMS } from "../app/model.ts";
import type { Receipt } from "./verify.ts";

const USERS = ["ada", "ben", "cleo"];
const LINES = [
  "Good morning, everyone!",
  "Is anyone around this afternoon?",
  "I have just got back. What did I miss?",
  "That sounds like a plan.",
  "Can we move it to Thursday?",
  "Thanks, that helped a lot.",
  "I will bring the coffee.",
  "Let me check, and get back to you.",
  "Count me in.",
  "Has anyone tried the new place by the station?",
  "See you at six.",
];

export class Traffic {
  readonly receipts: Receipt[] = [];
  /** How often a user got an error, and had to send a message again. */
  errors = 0;
  readonly #url: string;
  readonly #users: Promise<void>[];
  #sent = 0;
  #longestMs = 0;
  #isStopping = false;

  constructor(url: string, restMs: number) {
    this.#url = url;
    this.#users = ROOMS.flatMap((room) => USERS.map((user) => this.#run(room, user, restMs)));
  }

  /** Waits until every room has acknowledged a new message. Returns the longest wait of a message since the last call. */
  async recovered(): Promise<number> {
    const now = performance.now();
    const hasNew = (name: string): boolean => this.receipts.some(({ room, sentAt }) => room === name && sentAt > now);
    await until("a new message in every room", async () => ROOMS.every(hasNew));
    const longestMs = this.#longestMs;
    this.#longestMs = 0;
    return longestMs;
  }

  /** Waits until every message that was sent is acknowledged. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#users);
  }

  async #run(room: string, user: string, restMs: number): Promise<void> {
    for (await sleep(randomInt(restMs)); !this.#isStopping; await sleep(randomInt(2 * restMs))) {
      const number = ++this.#sent;
      const draft = { id: `traffic-${number}`, user, text: LINES[randomInt(LINES.length)] ?? "" };
      const sentAt = performance.now();
      const message = await this.#send(room, draft);
      const acknowledgedAt = performance.now();
      this.receipts.push({ room, message: { ...message, ...draft }, sentAt, acknowledgedAt });
      this.#longestMs = Math.max(this.#longestMs, acknowledgedAt - sentAt);
      // Some messages are sent again, as if the response had been lost.
      if (number % 5 === 0) checkEqual(`the repetition of ${draft.id}`, await this.#send(room, draft), message);
    }
  }

  #send(room: string, draft: Draft): Promise<Message> {
    return until(`${room} to acknowledge ${draft.id}`, async () => {
      const response = await fetch(`${this.#url}/rooms/${encodeURIComponent(room)}`, {
        method: "POST",
        body: JSON.stringify(draft),
      });
      const body: unknown = await response.json();
      if (response.ok) return body as Message;
      this.errors++;
      say(`  ${draft.id} in ${room} is sent again: ${(body as { error: string }).error}`);
      return false;
    });
  }
}
