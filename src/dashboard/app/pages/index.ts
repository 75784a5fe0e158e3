import type { ReactNode } from "react";
import { ClusterPage } from "./cluster.tsx";
import { EntitiesPage } from "./entities.tsx";
import { KeysPage } from "./keys.tsx";
import { ElectionsPage, LocksPage } from "./locks.tsx";
import { OverviewPage } from "./overview.tsx";
import { PartitionsPage } from "./partitions.tsx";
import { SagasPage } from "./sagas.tsx";
import { ServicesPage } from "./services.tsx";
import { TransactionsPage } from "./transactions.tsx";
import { QueuesPage } from "./work/queues.tsx";
import { SchedulesPage } from "./work/schedules.tsx";
import { TasksPage } from "./work/tasks.tsx";
import { TopicsPage } from "./work/topics.tsx";
import { WorkersPage } from "./work/workers.tsx";

export const GROUPS = ["Work", "Store", "Coordination"] as const;

export interface PageEntry {
  readonly path: string;
  readonly title: string;
  readonly group: (typeof GROUPS)[number];
  readonly Page: () => ReactNode;
}

/** The pages, in navigation order. The first is the home page. */
export const PAGES: readonly PageEntry[] = [
  { path: "overview", title: "Overview", group: "Work", Page: OverviewPage },
  { path: "tasks", title: "Tasks", group: "Work", Page: TasksPage },
  { path: "queues", title: "Queues", group: "Work", Page: QueuesPage },
  { path: "topics", title: "Topics", group: "Work", Page: TopicsPage },
  { path: "schedules", title: "Schedules", group: "Work", Page: SchedulesPage },
  { path: "workers", title: "Workers", group: "Work", Page: WorkersPage },
  { path: "cluster", title: "Cluster", group: "Store", Page: ClusterPage },
  { path: "keys", title: "Keys", group: "Store", Page: KeysPage },
  { path: "entities", title: "Entities", group: "Store", Page: EntitiesPage },
  { path: "locks", title: "Locks", group: "Coordination", Page: LocksPage },
  { path: "elections", title: "Elections", group: "Coordination", Page: ElectionsPage },
  { path: "partitions", title: "Partitions", group: "Coordination", Page: PartitionsPage },
  { path: "services", title: "Services", group: "Coordination", Page: ServicesPage },
  { path: "transactions", title: "Transactions", group: "Coordination", Page: TransactionsPage },
  { path: "sagas", title: "Sagas", group: "Coordination", Page: SagasPage },
];
