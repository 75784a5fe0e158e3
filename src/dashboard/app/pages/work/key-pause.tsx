/** Pauses and resumes the tasks of one key. */
import type { ReactNode } from "react";
import type { KeyOverride } from "../../../../index.ts";
import { Action, type Change, formatName, Notice, post, quoted, useLive } from "../../components/index.ts";
import { PauseEnd } from "./task-state.tsx";

interface TaskKey {
  readonly type: string;
  readonly name: string;
}

/** The last time that a `Date` can hold, which `pauseKey()` also stores. */
const UNTIL_RESUMED = 8.64e15;

export function pauseOf({ type, name }: TaskKey, shown: KeyOverride = {}): Change<unknown> & { confirm: string } {
  return {
    confirm: `Pause the key ${quoted(name)} of ${quoted(type)}? Its running tasks finish, and the others wait until you resume it.`,
    run: () => post("setTaskKeyLimits", { type, key: name, pausedUntil: UNTIL_RESUMED, shown }),
    done: `Paused ${formatName(name)}`,
  };
}

export function PauseKey({ pausedUntil, ...key }: TaskKey & { pausedUntil: number | undefined }): ReactNode {
  if (pausedUntil === undefined) return <Action key="pause" label="Pause key" {...pauseOf(key)} />;
  const resume = { type: key.type, key: key.name, pausedUntil: null, shown: { pausedUntil } };
  return (
    <Action
      key="resume"
      label="Resume key"
      run={() => post("setTaskKeyLimits", resume)}
      done={`Resumed ${formatName(key.name)}`}
    />
  );
}

/** For the list of one key's tasks. */
export function KeyPauseNotice({ type, name }: TaskKey): ReactNode {
  const { data } = useLive("getTaskKeyLimits", { type, key: name });
  if (data === undefined) return null;
  const { pausedUntil } = data;
  return (
    <Notice tone={pausedUntil === undefined ? "info" : "warn"}>
      The key {quoted(name)} is{" "}
      {pausedUntil === undefined ? (
        "not paused"
      ) : (
        <>
          paused, and resumes <PauseEnd ms={pausedUntil} />
        </>
      )}
      . <PauseKey type={type} name={name} pausedUntil={pausedUntil} />
    </Notice>
  );
}
