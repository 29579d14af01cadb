/**
 * A failed call. `code` is one of the HTTP API's, such as "conflict" or "unavailable", or "aborted".
 * A write may have been applied only if the code is "unknown", or if this is a BatchError.
 */
export class ManykvError extends Error {
  override name = 'ManykvError';
  readonly code: string;

  constructor(code: string, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** A failed batch of writes. Each of its keys is in one of the three lists, in the order of the call. */
export class BatchError extends ManykvError {
  override name = 'BatchError';
  readonly applied: string[];
  readonly notApplied: string[];
  readonly unknown: string[];

  constructor(error: ManykvError, applied: string[], notApplied: string[], unknown: string[]) {
    const counts = `${applied.length} applied, ${notApplied.length} not applied, ${unknown.length} unknown`;
    super(error.code, `${error.message} (in all, ${counts})`, { cause: error.cause });
    this.applied = applied;
    this.notApplied = notApplied;
    this.unknown = unknown;
  }
}
