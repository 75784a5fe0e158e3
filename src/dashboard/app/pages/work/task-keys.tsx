/** A task type's largest backlogs by key, and the form that changes a key's limits. */
import { type ReactNode } from "react";
import type { KeyOverride } from "../../../../index.ts";
import type { TaskKeyRow } from "../../../server/routes/task-keys.ts";
import {
  Action,
  Badge,
  Card,
  type Change,
  DiscardDraft,
  Empty,
  FormCard,
  formatCount,
  formatDuration,
  formatName,
  get,
  href,
  Loaded,
  Page,
  Pager,
  post,
  quoted,
  Table,
  Tabs,
  useDraft,
  useLive,
  usePager,
  useParams,
  useReadOnly,
} from "../../components/index.ts";
import { PauseKey, pauseOf } from "./key-pause.tsx";
import { Count } from "./parts.tsx";
import { PauseEnd } from "./task-state.tsx";

const BLANK = { key: "", concurrency: "", limit: "", seconds: "", until: "" };
type Draft = typeof BLANK;
const DEFAULT = <span className="muted">default</span>;

function formatRate({ limit, windowMs }: NonNullable<KeyOverride["rate"]>): string {
  return `${formatCount(limit)} per ${formatDuration(windowMs)}`;
}

export function TaskKeysPage({ type }: { type: string }): ReactNode {
  const { list } = useParams();
  const overridden = list === "overrides";
  const pager = usePager(list);
  const live = useLive("listTaskKeys", { type, overridden, after: pager.cursor }, 10_000);
  const readOnly = useReadOnly();
  const tabs = [
    { label: "Largest backlogs", href: href("tasks", { type, view: "keys" }), current: !overridden },
    { label: "Overrides", href: href("tasks", { type, view: "keys", list: "overrides" }), current: overridden },
  ];
  return (
    <Page
      title="Limits by key"
      crumbs={[
        { label: "Tasks", href: href("tasks") },
        { label: type, href: href("tasks", { type }) },
      ]}
    >
      {!readOnly && <LimitsForm key={type} type={type} />}
      <Tabs label="List" tabs={tabs} />
      <Card title={overridden ? "Overrides" : "Largest backlogs"}>
        <Loaded live={live}>
          {({ rows, next }) => (
            <>
              {!overridden && (next ?? pager.cursor) !== undefined && (
                <p className="table-note muted">Each page compares 1,000 keys. Other pages may have larger backlogs.</p>
              )}
              <Table
                label="Keys"
                rows={rows}
                rowKey={({ key }) => key}
                empty={<Empty title={overridden ? "No key has an override" : "No task is blocked by its key"} />}
                columns={[
                  {
                    header: "Key",
                    cell: ({ key, pausedUntil }) => (
                      <>
                        <a href={href("tasks", { type, key })}>{formatName(key)}</a>{" "}
                        {pausedUntil !== undefined && <Badge tone="warn">paused</Badge>}
                      </>
                    ),
                  },
                  {
                    header: "Blocked",
                    numeric: true,
                    cell: (row) => <Count value={row.backlog} isLowerBound={row.isLowerBound} />,
                  },
                  { header: "Concurrency", numeric: true, cell: (row) => row.concurrency ?? DEFAULT },
                  {
                    header: "Rate",
                    numeric: true,
                    cell: ({ rate }) => (rate ? formatRate(rate) : DEFAULT),
                  },
                  { header: "Pause ends", numeric: true, cell: (row) => <PauseEnd ms={row.pausedUntil} /> },
                  { header: "Actions", cell: (row) => <KeyActions type={type} row={row} /> },
                ]}
              />
              <Pager pager={pager} next={next} />
            </>
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

function KeyActions({ type, row: shown }: { type: string; row: TaskKeyRow }): ReactNode {
  const { key, concurrency, rate, pausedUntil } = shown;
  return (
    <>
      <PauseKey type={type} name={key} pausedUntil={pausedUntil} />{" "}
      {(concurrency ?? rate) !== undefined && (
        <Action
          label="Reset limits"
          confirm={`Restore the type's concurrency and rate for ${quoted(key)}?`}
          run={() => post("setTaskKeyLimits", { type, key, concurrency: null, rate: null, shown })}
          done={`Reset the limits of ${key}`}
        />
      )}
    </>
  );
}

/** JSON would turn a value that is not a finite number into null, which removes the override. */
function wholeNumber(name: string, text: string): number {
  if (!/^[1-9]\d{0,14}$/.test(text.trim())) throw new Error(`the ${name} is "${text}": give a whole number, 1 or more`);
  return Number(text);
}

function futureTime(text: string): number {
  const ms = new Date(text).getTime();
  if (!(ms > Date.now())) throw new Error(`the pause ends at ${text}: give a time in the future`);
  return ms;
}

/** Reads the limits that a form would replace. `doubts` names them, or says that the key may be misspelled. */
async function lookUp(
  type: string,
  key: string,
  changes: Partial<Record<keyof KeyOverride, unknown>>,
): Promise<{ shown: KeyOverride; doubts: string }> {
  const [shown, isKnown] = await Promise.all([
    get("getTaskKeyLimits", { type, key }),
    get("isKnownTaskKey", { type, key }),
  ]);
  const doubts = [
    !isKnown && `No recent task of the type ${quoted(type)} has the key ${quoted(key)}. `,
    changes.concurrency && shown.concurrency && `This replaces its concurrency of ${shown.concurrency}. `,
    changes.rate && shown.rate && `This replaces its rate of ${formatRate(shown.rate)}. `,
    changes.pausedUntil && shown.pausedUntil && "This replaces its current pause. ",
  ];
  return { shown, doubts: doubts.filter((doubt) => typeof doubt === "string").join("") };
}

function LimitsForm({ type }: { type: string }): ReactNode {
  const [draft, setDraft, discard] = useDraft(
    `limits ${type}`,
    () => BLANK,
    (fields) => Object.values(fields).some((text) => text !== ""),
  );
  const { key, concurrency, limit, seconds, until } = draft;
  const field = (name: keyof Draft, label: string, kind = "text"): ReactNode => (
    <label>
      {label}
      <input
        type={kind}
        spellCheck={false}
        value={draft[name]}
        onChange={(event) => setDraft({ ...draft, [name]: event.target.value })}
      />
    </label>
  );
  const apply = async (): Promise<Change<unknown>> => {
    const changes = {
      concurrency: concurrency ? wholeNumber("concurrency", concurrency) : undefined,
      rate:
        limit || seconds
          ? { limit: wholeNumber("number of starts", limit), windowMs: 1_000 * wholeNumber("window", seconds) }
          : undefined,
      pausedUntil: until ? futureTime(until) : undefined,
    };
    const { shown, doubts } = await lookUp(type, key, changes);
    return {
      confirm: doubts === "" ? undefined : `${doubts}Change its limits anyway?`,
      run: () => post("setTaskKeyLimits", { type, key, ...changes, shown }).then(discard),
      done: `Changed the limits of ${formatName(key)}`,
    };
  };
  const pause = async (): Promise<Change<unknown>> => {
    const { shown, doubts } = await lookUp(type, key, { pausedUntil: true });
    const change = pauseOf({ type, name: key }, shown);
    return { ...change, confirm: doubts + change.confirm };
  };
  return (
    <FormCard title="Change a key">
      <div className="columns">
        {field("key", "Key")}
        {field("concurrency", "Concurrency")}
        {field("limit", "Starts per window")}
        {field("seconds", "Window in seconds")}
        {field("until", "Pause until (local time)", "datetime-local")}
      </div>
      <div className="row">
        <Action
          label="Apply"
          submits
          disabled={key === "" || !(concurrency || limit || seconds || until)}
          prepare={apply}
        />
        <Action label="Pause until resumed" disabled={key === ""} whyDisabled="Enter a key." prepare={pause} />
        <DiscardDraft onClick={discard} />
        <span className="muted">Empty fields stay as they are.</span>
      </div>
    </FormCard>
  );
}
