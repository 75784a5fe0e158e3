/** Selects rows of a table, and applies an action to them. */
import { type ReactNode, useState } from "react";
import { refresh } from "../api.ts";
import { Action, useReadOnly } from "./action.tsx";
import { describeRest, FailureReport, type Outcome, type Skip } from "./bulk.tsx";
import type { Choice } from "./confirmation.tsx";
import { type Column, Table, type TableProps } from "./table.tsx";

export interface RowAction<Row> {
  readonly label: string;
  readonly danger?: boolean;
  readonly appliesTo?: (row: Row) => boolean;
  readonly confirm: (count: number, rows: readonly Row[]) => string;
  readonly consequences?: (rows: readonly Row[]) => Promise<string>;
  readonly done: (count: number) => string;
  readonly choice?: (rows: readonly Row[]) => Choice | undefined;
  readonly run: (rows: readonly Row[], chosen?: string) => Promise<Outcome<Row>>;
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

/**
 * A selected row that leaves the page stays at the end of the table, as it was ticked. In a read-only dashboard, it is a
 * plain table.
 */
export function SelectableTable<Row>({ rowName, selection, actions, ...table }: SelectableProps<Row>): ReactNode {
  const { rows: pageRows, rowKey, columns } = table;
  const [ticked, select] = selection;
  const [isBusy, setBusy] = useState(false);
  const [report, setReport] = useState<{ summary: string; failures: readonly Skip<Row>[] }>();
  if (useReadOnly()) return <Table {...table} />;

  const tickedAs = (row: Row): Row | undefined => ticked.find((each) => rowKey(each) === rowKey(row));
  const rows = [...pageRows, ...ticked.filter((each) => !pageRows.some((row) => rowKey(row) === rowKey(each)))];
  const selected = rows.flatMap((row) => tickedAs(row) ?? []);

  const offered = actions.filter(({ appliesTo }) => appliesTo === undefined || [...rows, ...selected].some(appliesTo));

  const perform = async (action: RowAction<Row>, targets: readonly Row[], chosen?: string): Promise<string> => {
    setReport(undefined);
    setBusy(true);
    const outcome = await action.run(targets, chosen).finally(() => setBusy(false));
    const { failures } = outcome;
    const refused = failures.filter(({ kind }) => kind === "refused").map(({ item }) => item);
    select(selected.filter((row) => !targets.includes(row) || refused.includes(row)));
    refresh();
    const summary = action.done(outcome.changed) + describeRest(outcome);
    if (failures.length === 0) return summary;
    setReport({ summary, failures });
    throw new Error(summary);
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
        <div className="padded">
          <FailureReport {...report} nameOf={rowName} onDismiss={() => setReport(undefined)} />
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
          {offered.map((action) => {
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
                choice={action.choice?.(targets)}
                run={(chosen) => perform(action, targets, chosen)}
                done={(summary) => summary}
              />
            );
          })}
        </div>
      )}
      <Table {...table} rows={rows} columns={columns.map((column, at) => (at === 0 ? withCheckbox(column) : column))} />
    </>
  );
}
