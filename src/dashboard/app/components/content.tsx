/** Page structure and read-only content. */
import { Fragment, type ReactNode, useEffect } from "react";
import { formatDuration } from "../format.ts";

export type Tone = "neutral" | "good" | "warn" | "bad" | "info";

interface Children {
  readonly children?: ReactNode;
}
interface Toned extends Children {
  readonly tone?: Tone | undefined;
}

export interface Crumb {
  readonly label: string;
  readonly href: string;
}

export function Page({
  title,
  crumbs = [],
  actions,
  children,
}: Children & { title: string; crumbs?: readonly Crumb[]; actions?: ReactNode }): ReactNode {
  useEffect(() => {
    document.title = `${title} · Quorate`;
  }, [title]);
  return (
    <>
      <header className="page-header">
        <div>
          <div className="crumbs">
            {crumbs.map((crumb) => (
              <span key={crumb.href}>
                <a href={crumb.href}>{crumb.label}</a>
              </span>
            ))}
          </div>
          <h1>{title}</h1>
        </div>
        <div className="row">{actions}</div>
      </header>
      {children}
    </>
  );
}

export function Card({
  title,
  actions,
  padded,
  children,
}: Children & { title?: string; actions?: ReactNode; padded?: boolean }): ReactNode {
  return (
    <section className="card" aria-label={title}>
      {(title || actions) && (
        <header>
          {title && <h2>{title}</h2>}
          <div className="row">{actions}</div>
        </header>
      )}
      <div className={padded ? "padded" : undefined}>{children}</div>
    </section>
  );
}

export function Stats({ children }: Children): ReactNode {
  return <div className="stats">{children}</div>;
}

export function Stat({
  label,
  value,
  hint,
  tone,
}: {
  label: string;
  value: ReactNode;
  hint?: ReactNode;
  tone?: Tone | undefined;
}): ReactNode {
  return (
    <div className="card stat" role="group" aria-label={label}>
      <span className="muted">{label}</span>
      <strong data-tone={tone}>{value}</strong>
      {hint !== undefined && <small className="muted">{hint}</small>}
    </div>
  );
}

export function Facts({ items }: { items: readonly (readonly [string, ReactNode])[] }): ReactNode {
  return (
    <dl className="facts">
      {items
        .filter(([, value]) => value !== undefined)
        .map(([label, value]) => (
          <Fragment key={label}>
            <dt>{label}</dt>
            <dd>{value}</dd>
          </Fragment>
        ))}
    </dl>
  );
}

/** A text block that is focusable, so that long text can be scrolled by keyboard. */
export function Code({ children }: Children): ReactNode {
  return <pre tabIndex={0}>{children}</pre>;
}

/** A name that wraps after its separators, rather than in a word. */
export function Name({ text }: { text: string }): ReactNode {
  return [...text.split(/(?<=[/:._])/).entries()].map(([at, part]) => (
    <Fragment key={at}>
      {at > 0 && <wbr />}
      {part}
    </Fragment>
  ));
}

export function Time({ ms }: { ms: number | null | undefined }): ReactNode {
  const date = new Date(ms ?? Number.NaN);
  if (Number.isNaN(date.getTime())) return <span className="muted">–</span>;
  const age = Math.round((Date.now() - date.getTime()) / 1_000) * 1_000;
  const relative = age < 0 ? `in ${formatDuration(-age)}` : `${formatDuration(age)} ago`;
  return (
    <time dateTime={date.toISOString()} title={date.toString()}>
      {age === 0 ? "now" : relative}
    </time>
  );
}

export function Badge({ tone = "neutral", children }: Toned): ReactNode {
  return (
    <span className="badge" data-tone={tone}>
      {children}
    </span>
  );
}

export function Notice({ tone = "info", children }: Toned): ReactNode {
  return (
    <div className="notice" data-tone={tone} role={tone === "bad" ? "alert" : "status"}>
      {children}
    </div>
  );
}

export function Empty({ title, children }: Children & { title: string }): ReactNode {
  return (
    <div className="empty">
      <strong>{title}</strong>
      <div className="muted">{children}</div>
    </div>
  );
}
