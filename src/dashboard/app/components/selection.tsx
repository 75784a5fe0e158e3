/** Selects rows of a table, and applies an action to each of them. */
import { type ReactNode, useState } from "react";
import { ApiError, describeFailure, refresh } from "../api.ts";
import { Action, useReadOnly } from "./action.tsx";
import { Notice } from "./content.tsx";
import { type Column, Table, type TableProps } from "./table.tsx";

export interface RowAction<Row> {
  readonly label: string;
  readonly danger?: boolean;
  readonly appliesTo?: (row: Row) => boolean;
  readonly confirm: (count: number, rows: readonly Row[]) => string;
  readonly consequences?: (rows: readonly Row[]) => Promise<string>;
  readonly done: (count: number) => string;
  /** Returns the rows in the order in which `run` gets them; default: that of the table. */
  readonly order?: (rows: readonly Row[]) => Promise<readonly Row[]>;
  readonly run: (row: Row) => Promise<unknown>;
}

/** The rows as they were when they were ticked, which is what an action applies to. */
export type Selection<Row> = readonly [rows: readonly Row[], select: (rows: readonly Row[]) => void];

/** Call it beside the list's pager, so that the selection outlasts a change of page. It ends when `list` changes. */
export function useSelection<Row>(list: string): Selection<Row> {
  const [state, setState] = useState<{ list: string; rows: readonly Row[] }>({ list, rows: [] });
  if (state.list !== list) setState({ list, rows: [] });
  return [state.rows, (rows) => setState({ list, rows })];
}

interface SelectableProps<Row> extends TableProps<Row> {
  readonly rowName: (row: Row) => string;
  readonly selection: Selection<Row>;
  readonly actions: readonly RowAction<Row>[];
}

const CHANGED = "It has changed since it was selected, or no longer exists.";

/** Returns the reason for each row that failed. It handles one row at a time, so that replayed messages keep their order. */
async function applyToEach<Row>(given: readonly Row[], { order, run }: RowAction<Row>): Promise<Map<Row, string>> {
  const rows = (await order?.(given)) ?? given;
  const failures = new Map<Row, string>();
  for (const [at, row] of rows.entries()) {
    try {
      await run(row);
    } catch (error) {
      const isChanged = error instanceof ApiError && (error.status === 404 || error.code === "CONFLICT");
      failures.set(row, isChanged ? CHANGED : describeFailure(error));
      if (!(error instanceof ApiError && error.isDisconnected)) continue;
      // Each further row would wait for its own timeout.
      for (const skipped of rows.slice(at + 1)) failures.set(skipped, "Not attempted.");
      break;
    }
  }
  return failures;
}

/**
 * A selected row that leaves the page stays at the end of the table, as it was ticked. In a read-only dashboard, it is a
 * plain table.
 */
export function SelectableTable<Row>({ rowName, selection, actions, ...table }: SelectableProps<Row>): ReactNode {
  const { rows: pageRows, rowKey, columns } = table;
  const [ticked, select] = selection;
  const [isBusy, setBusy] = useState(false);
  const [report, setReport] = useState<{ summary: string; failures: Map<Row, string> }>();
  if (useReadOnly()) return <Table {...table} />;

  const tickedAs = (row: Row): Row | undefined => ticked.find((each) => rowKey(each) === rowKey(row));
  const rows = [...pageRows, ...ticked.filter((each) => !pageRows.some((row) => rowKey(row) === rowKey(each)))];
  const selected = rows.flatMap((row) => tickedAs(row) ?? []);

  const perform = async (action: RowAction<Row>, targets: readonly Row[]): Promise<number> => {
    setReport(undefined);
    setBusy(true);
    const failures = await applyToEach(targets, action).finally(() => setBusy(false));
    select(selected.filter((row) => !targets.includes(row) || (failures.has(row) && failures.get(row) !== CHANGED)));
    refresh();
    if (failures.size === 0) return targets.length;
    const failed = `${failures.size} of ${targets.length} did not succeed`;
    setReport({ summary: `${action.done(targets.length - failures.size)}. ${failed}:`, failures });
    throw new Error(failed);
  };
  const withCheckbox = (column: Column<Row>): Column<Row> => ({
    ...column,
    cell: (row) => (
      <div className="selectable">
        <input
          type="checkbox"
          aria-label={`Select ${rowName(row)}`}
          disabled={isBusy}
          checked={tickedAs(row) !== undefined}
          onChange={({ target }) =>
            select(target.checked ? [...selected, row] : selected.filter((one) => one !== tickedAs(row)))
          }
        />
        <div>
          {column.cell(row)}
          {!pageRows.includes(row) && <small className="muted">No longer on this page. It may have changed.</small>}
        </div>
      </div>
    ),
  });
  return (
    <>
      {report && (
        <div className="padded selection-report">
          <Notice tone="bad">
            {report.summary}
            <ul>
              {[...report.failures].map(([row, reason]) => (
                <li key={rowKey(row)}>
                  <span className="mono">{rowName(row)}</span>: {reason}
                </li>
              ))}
            </ul>
            <button type="button" onClick={() => setReport(undefined)}>
              Dismiss
            </button>
          </Notice>
        </div>
      )}
      {rows.length > 0 && (
        <div className="row table-note">
          <label className="row">
            <input
              type="checkbox"
              disabled={isBusy}
              checked={selected.length === rows.length}
              onChange={({ target }) => select(target.checked ? rows.map((row) => tickedAs(row) ?? row) : [])}
            />
            Select this page
          </label>
          <span className="muted" aria-live="polite">
            {isBusy ? "Working. Keep this page open." : `${selected.length} selected`}
          </span>
          {actions.map((action) => {
            const targets = selected.filter((row) => action.appliesTo?.(row) ?? true);
            const others = selected.length - targets.length;
            const note = others > 0 ? ` It does not apply to ${others} of the ${selected.length} selected rows.` : "";
            return (
              <Action
                key={action.label}
                label={action.label}
                danger={action.danger ?? false}
                disabled={isBusy || targets.length === 0}
                whyDisabled={isBusy ? "" : "It applies to none of the selected rows."}
                confirm={action.confirm(targets.length, targets) + note}
                consequences={async () => (await action.consequences?.(targets)) ?? ""}
                run={() => perform(action, targets)}
                done={action.done}
              />
            );
          })}
        </div>
      )}
      <Table {...table} rows={rows} columns={columns.map((column, at) => (at === 0 ? withCheckbox(column) : column))} />
    </>
  );
}
