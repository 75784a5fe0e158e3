import type { ReactNode } from "react";

const PATHS: Readonly<Record<string, string>> = {
  overview: "M3 3h6v8H3zM12 3h5v4h-5zM12 10h5v7h-5zM3 14h6v3H3z",
  workers: "M5 5h10v10H5zM8 2v3M12 2v3M8 15v3M12 15v3M2 8h3M2 12h3M15 8h3M15 12h3",
  cluster: "M3 3h14v6H3zM3 11h14v6H3zM6 6h1M6 14h1",
  keys: "M10 13a3.5 3.5 0 1 1-7 0 3.5 3.5 0 0 1 7 0M9 10.5 16.5 3M14 6l3 3",
  entities: "M10 2l7 4v8l-7 4-7-4V6zM3 6l7 4 7-4M10 10v8",
  queues: "M3 5h14M3 10h14M3 15h8",
  topics: "M2 10h15M6 10l5-6h6M6 10l5 6h6",
  tasks: "M3 3h14v14H3zM7 10l2 3 4-6",
  schedules: "M17 10a7 7 0 1 1-14 0 7 7 0 0 1 14 0M10 6v4l3 2",
  locks: "M4 9h12v8H4zM7 9V6a3 3 0 0 1 6 0v3",
  elections: "M4 18V3h12l-3 4 3 4H4",
  partitions: "M3 3h14v14H3zM10 3v14M3 10h14",
  services: "M2 10h4l2-6 4 12 2-6h4",
  transactions: "M3 7h14l-4-4M17 13H3l4 4",
  sagas: "M2 16h5v-4h5V8h5V4",
};

export function PageIcon({ path }: { path: string }): ReactNode {
  return (
    <svg className="icon" viewBox="0 0 20 20" aria-hidden="true">
      <path d={PATHS[path]} />
    </svg>
  );
}

export function Brand(): ReactNode {
  return (
    <div className="brand">
      <svg viewBox="0 0 24 24" aria-hidden="true">
        <circle cx="12" cy="6" r="5" />
        <circle cx="6" cy="17" r="5" />
        <circle cx="18" cy="17" r="5" opacity="0.35" />
      </svg>
      Quorate
    </div>
  );
}
