// Limits jobs to half of a pool, so that the application, and jobs that need a second connection, always get one.

import { DelayedError } from './outcome.js'

const DEFAULT_POOL_SIZE = 10 // The default of both drivers.
const MAX_WAIT_MS = 5000 // Waiting uses the request's timeout, which is 30 seconds by default.
const DELAY_MS = 1000

interface Share {
  free: number
  /** The functions that start the waiting jobs, oldest first. */
  waiting: Set<() => void>
}

// A bundler can load several copies of this module for one pool.
const globals = globalThis as Record<symbol, WeakMap<object, Share> | undefined>
const shares = (globals[Symbol.for('@redrive/node.poolShares')] ??= new WeakMap<object, Share>())

/** Run a job within the pool's share. Delay the job if it has to wait too long, or if its sender left meanwhile. */
export async function withinShare(pool: object, hasSenderLeft: () => boolean, run: () => Promise<void>): Promise<void> {
  const share = shareOf(pool)
  const mustWait = share.free === 0
  if (mustWait) await waitForTurn(share)
  else share.free -= 1
  try {
    if (mustWait && hasSenderLeft()) throw new DelayedError(DELAY_MS)
    await run()
  } finally {
    const [startNext] = share.waiting
    if (startNext) startNext()
    else share.free += 1
  }
}

function shareOf(pool: { options?: { max?: unknown } }): Share {
  let share = shares.get(pool)
  if (!share) {
    const size = Number(pool.options?.max) || DEFAULT_POOL_SIZE
    if (size < 2) {
      process.emitWarning(
        "once() holds the pool's only connection, so a job that also queries the pool will hang. Set the pool's max to 2 or more",
        { code: 'REDRIVE_POOL_OF_ONE' },
      )
    }
    share = { free: Math.max(1, Math.floor(size / 2)), waiting: new Set() }
    shares.set(pool, share)
  }
  return share
}

function waitForTurn({ waiting }: Share): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => {
      waiting.delete(start)
      reject(new DelayedError(DELAY_MS))
    }, MAX_WAIT_MS)
    function start(): void {
      waiting.delete(start)
      clearTimeout(timer)
      resolve()
    }
    waiting.add(start)
  })
}
