// A failed job can still have code running, such as the other branches of a Promise.all. pg would send its queries after
// the ROLLBACK, so they would commit by themselves or join another job's transaction.

export interface PgQueries {
  query(...args: unknown[]): unknown
}

/** Call `run` with a proxy of a pg client. After `run` has failed, the proxy sends one ROLLBACK and rejects all other queries. */
export async function withGuardedClient<Client extends PgQueries>(client: Client, run: (client: Client) => Promise<void>): Promise<void> {
  let hasFailed = false
  let rollback: unknown
  function query(...args: unknown[]): unknown {
    if (!hasFailed) return client.query(...args)
    const { text = args[0] } = Object(args[0]) as { text?: unknown }
    if (typeof text === 'string' && /^rollback\b/i.test(text)) return (rollback ??= client.query('ROLLBACK'))
    const refusal = Promise.reject(new Error("the job's transaction has ended"))
    const callback = args.find((arg) => typeof arg === 'function') as ((error: unknown) => void) | undefined
    refusal.catch((error: unknown) => callback?.(error)) // This also prevents an unhandled rejection.
    return refusal
  }
  try {
    await run(new Proxy(client, { get: (target, name): unknown => (name === 'query' ? query : Reflect.get(target, name)) }))
  } catch (error) {
    hasFailed = true
    throw error
  }
}

/** Guard the pg client that an ORM keeps in `owner[member]`, unless the ORM uses another driver. */
export function guardOrmClient(owner: unknown, member: string, run: () => Promise<void>): Promise<void> {
  const members = Object(owner) as Record<string, unknown>
  if (!('escapeLiteral' in (Object(members[member]) as object))) return run()
  return withGuardedClient(members[member] as PgQueries, (client) => {
    members[member] = client
    return run()
  })
}
