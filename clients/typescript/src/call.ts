// A request, and what its attempts have done.

export interface Call {
  method: 'GET' | 'POST' | 'PUT';
  path: string;
  /** A batch of writes has the JSON of each key in `writes`. */
  body?: string | Uint8Array | string[];
  headers?: Record<string, string>;
  /** The keys that it changes. */
  writes?: string[];
  /** It only deletes them. */
  deletes?: boolean;
  /** How long the node may wait on purpose. */
  waitMs?: number;
  /** Set once it has begun. */
  outcomes?: Outcomes;
}

export interface Problem {
  status: number;
  code: string;
  detail: string;
  applied?: number;
  failed?: { key: string; outcome: string }[];
}

/** What failed attempts have done to each key. A key without an outcome is not applied. */
export class Outcomes {
  readonly #call: Call;
  readonly byKey = new Map<string, 'applied' | 'unknown'>();
  /** The keys and the body of the next attempt. */
  #sent: string[] = [];
  body: string | Uint8Array | undefined;

  constructor(call: Call) {
    this.#call = call;
    this.renew();
  }

  /** Makes the next attempt a new write of the keys that are not applied. */
  renew(): void {
    const { body, writes = [] } = this.#call;
    this.#sent = writes.filter(key => !this.byKey.has(key));
    this.body = Array.isArray(body) ? `[${body.filter((_, i) => !this.byKey.has(writes[i])).join()}]` : body;
  }

  get inDoubt(): boolean {
    return [...this.byKey.values()].includes('unknown');
  }

  /** Records a failed attempt. A later refusal says nothing about an earlier attempt. */
  note(problem: Problem | undefined, status: number): void {
    if (problem?.applied !== undefined) {
      const failed = new Map(problem.failed?.map(one => [one.key, one.outcome]));
      this.noteUnknown([...failed.keys()].filter(key => failed.get(key) === 'unknown'));
      for (const key of this.#sent.filter(key => !failed.has(key)).slice(0, problem.applied)) this.byKey.set(key, 'applied');
    } else if (status >= 500 && (problem?.code ?? 'unknown') === 'unknown') {
      this.noteUnknown();
    } else if (problem && [400, 412].includes(status) && !Array.isArray(this.#call.body)) { // the result of all attempts
      this.byKey.clear();
    }
  }

  noteUnknown(keys = this.#sent): void {
    for (const key of keys) if (!this.byKey.has(key)) this.byKey.set(key, 'unknown');
  }
}
