/** Selects rows of a table, and applies an action to each of them. */
import { type ReactNode, useState } from "react";
import { ApiError, messageOf, refresh } from "../api.ts";
import { Action, useReadOnly } from "./action.tsx";
import { Notice } from "./content.tsx";
import { type Column, Table, type TableProps } from "./table.tsx";

export interface RowAction<Row> {
  readonly label: string;
  readonly danger?: boolean;
  readonly appliesTo?: (row: Row) => boolean;
  readonly confirm: (count: number) => string;
  readonly done: (count: number) => string;
  /** Resolves to false if the row's state no longer allows the action. */
  readonly run: (row: Row) => Promise<boolean>;
}

interface SelectableProps<Row> extends TableProps<Row> {
  readonly rowName: (row: Row) => string;
  readonly actions: readonly RowAction<Row>[];
}

/** Returns the reason for each row that failed. It handles one row at a time, so that replayed messages keep their order. */
async function applyToEach<Row>(rows: readonly Row[], { run }: RowAction<Row>): Promise<Map<Row, string>> {
  const failures = new Map<Row, string>();
  for (const [at, row] of rows.entries()) {
    try {
      if (!(await run(row))) failures.set(row, "Its state has changed, or it no longer exists.");
    } catch (error) {
      const isDisconnected = error instanceof ApiError && error.isDisconnected;
      failures.set(row, `${messageOf(error)}${isDisconnected ? " (It may have been changed.)" : ""}`);
      if (!isDisconnected) continue;
      // Each further row would wait for its own timeout.
      for (const skipped of rows.slice(at + 1)) failures.set(skipped, "Not attempted.");
      break;
    }
  }
  return failures;
}

/** Only rows that are shown can be selected. In a read-only dashboard, it is a plain table. */
export function SelectableTable<Row>({ rowName, actions, ...table }: SelectableProps<Row>): ReactNode {
  const { rows, rowKey, columns } = table;
  const [keys, setKeys] = useState<readonly (string | number)[]>([]);
  const [isBusy, setBusy] = useState(false);
  const [report, setReport] = useState<{ summary: string; failures: Map<Row, string> }>();
  if (useReadOnly()) return <Table {...table} />;

  const selected = rows.filter((row) => keys.includes(rowKey(row)));
  const select = (chosen: readonly Row[]): void => setKeys(chosen.map(rowKey));
  if (selected.length < keys.length) select(selected);

  const perform = async (action: RowAction<Row>, targets: readonly Row[]): Promise<number> => {
    setReport(undefined);
    setBusy(true);
    const failures = await applyToEach(targets, action);
    setBusy(false);
    select(selected.filter((row) => failures.has(row) || !targets.includes(row)));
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
          checked={selected.includes(row)}
          onChange={({ target }) => select(target.checked ? [...selected, row] : selected.filter((one) => one !== row))}
        />
        <div>{column.cell(row)}</div>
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
              onChange={({ target }) => select(target.checked ? rows : [])}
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
                confirm={action.confirm(targets.length) + note}
                run={() => perform(action, targets)}
                done={action.done}
              />
            );
          })}
        </div>
      )}
      <Table {...table} columns={columns.map((column, at) => (at === 0 ? withCheckbox(column) : column))} />
    </>
  );
}
