// The error policy of long-running calls (rule K24). clients/vectors/values/policy.json has its test vectors.

import { ClusterReplaced, RefusedError, UnavailableError } from "./errors.js";

/**
 * What a loop does after an error. Every action except `stop` repeats the call after a backoff. The lower layers do the rest:
 * each request uses the current credential files, and the pool never reuses a lost session.
 */
export type Action = "retry" | "reload" | "reopen" | "stop";

/** Returns the action for an error. A loop is established once the cluster has accepted its call. */
export function actionFor(error: unknown, established: boolean): Action {
  switch (reasonOf(error)) {
    case "UNREACHABLE":
    case "NO_LEADER":
    case "STOPPING":
    case "OVERLOADED":
    case "RESTORED":
    case "UNKNOWN_OUTCOME":
    case "OLD_EPOCH":
    case "GAP":
    case "LIMIT":
      return "retry";
    case "SESSION_OVER":
    case "NOT_YOURS":
      return "reopen";
    case "UNAUTHENTICATED":
    case "FORBIDDEN":
      return established ? "reload" : "stop";
    case "NOT_FOUND":
    case "WRONG_CLUSTER":
      return established && !(error instanceof ClusterReplaced) ? "retry" : "stop";
    default:
      return "stop";
  }
}

function reasonOf(error: unknown): string | undefined {
  if (error instanceof UnavailableError) return error.reason ?? "UNREACHABLE";
  return error instanceof RefusedError ? error.reason : undefined;
}
