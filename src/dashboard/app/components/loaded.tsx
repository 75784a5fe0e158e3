import type { ReactNode } from "react";
import type { ApiError } from "../api.ts";
import type { Live } from "../live.ts";
import { href } from "../router.ts";
import { Notice, Time } from "./content.tsx";

/** Renders the loading, error and disconnected states of live data. */
export function Loaded<T>({
  live: { data, receivedAt, error },
  children,
}: {
  live: Live<T>;
  children: (data: T) => ReactNode;
}): ReactNode {
  if (data === undefined && error === undefined)
    return (
      <div className="empty muted" aria-busy="true">
        Loading…
      </div>
    );
  return (
    <>
      {error && (
        <Notice tone="bad">
          <strong>{headline(error)}</strong>
          <div>{error.message}</div>
          {error.isDisconnected && (
            <div>
              Reconnecting.{" "}
              {data !== undefined && (
                <strong>
                  The data below was read <Time ms={receivedAt} />, and may be out of date.
                </strong>
              )}
            </div>
          )}
          {error.message.includes("etcdserver: permission denied") && (
            <div>
              Your role may not read all the keys that this page needs. <a href={href("keys")}>Keys</a> shows what you
              may read.
            </div>
          )}
        </Notice>
      )}
      {data !== undefined && children(data)}
    </>
  );
}

/** Heads a list of which the user may read only a part. */
export function OnlyReadable(): ReactNode {
  return <p className="table-note muted">What your role may not read is left out.</p>;
}

function headline({ status, isDisconnected }: ApiError): string {
  if (isDisconnected) return status === 503 ? "Disconnected from the cluster" : "Disconnected";
  if (status === 403) return "Permission denied";
  return status === 404 ? "Not found" : "Could not load this data";
}
