import { ClockRate, VirtualClock } from "../clock.ts";
import { VirtualProcess } from "../process.ts";
import { Timeline } from "../timeline.ts";
import { settle } from "./settle.ts";

/** Creates a clock and the timeline that advances it, for tests that need no disk or network. */
export function createTestClock(): { clock: VirtualClock; timeline: Timeline } {
  const timeline = new Timeline(settle);
  return { timeline, clock: new VirtualClock(timeline, new ClockRate(timeline), new VirtualProcess(timeline)) };
}
