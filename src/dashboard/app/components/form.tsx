import type { ReactNode } from "react";
import { Card } from "./content.tsx";

/** A card of fields. Its `Action` with `submits` does the work. */
export function FormCard({ title, children }: { title: string; children: ReactNode }): ReactNode {
  return (
    <Card title={title}>
      <form className="padded" onSubmit={(event) => event.preventDefault()}>
        {children}
      </form>
    </Card>
  );
}

export function Checkbox({
  label,
  checked,
  onChange,
}: {
  label: string;
  checked: boolean;
  onChange: (checked: boolean) => void;
}): ReactNode {
  return (
    <label className="row">
      <input type="checkbox" checked={checked} onChange={({ target }) => onChange(target.checked)} />
      {label}
    </label>
  );
}

export function DiscardDraft({ onClick }: { onClick: () => void }): ReactNode {
  return (
    <button type="button" onClick={onClick}>
      Discard draft
    </button>
  );
}
