/** The chat's rooms, and the data that its processes exchange. */
import type { Partitions, Quorate } from "quorate";
import { z } from "zod";

/** Each name hashes to another partition, so every process owns a room. A real service has many keys in each partition. */
export const ROOMS: readonly string[] = ["lobby", "cycling", "games", "help", "music", "photos", "random", "science"];

/** The TTL decides how long a room waits after its owner has crashed. */
export function roomsOf(q: Quorate): Partitions {
  return q.partitions("rooms", { count: ROOMS.length, ttlMs: 5_000 });
}

/** What a user sends. The user chooses the ID, which makes it safe to send again. */
export interface Draft {
  readonly id: string;
  readonly user: string;
  readonly text: string;
}

export const Draft: z.ZodType<Draft> = z.object({
  id: z.string().regex(/^[\w-]{1,64}$/, "give 1 to 64 letters, digits, - and _"),
  user: z.string().min(1).max(32),
  text: z.string().min(1).max(500),
});

export interface Message extends Draft {
  /** The position in the room's log, from 1. */
  readonly number: number;
  /** The process that stored it. */
  readonly owner: string;
}
