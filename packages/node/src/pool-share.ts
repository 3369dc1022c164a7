// Limits jobs to half of a pool, so that the application, and jobs that need a second connection, always get one.

import { AsyncLocalStorage } from 'node:async_hooks'
import { DelayedError, PermanentError } from './outcome.js'

export const DEFAULT_POOL_SIZE = 10 // The default of both drivers.
const MAX_WAIT_MS = 5000 // Waiting uses the request's timeout, which is 30 seconds by default.
const DELAY_MS = 1000

export const STEPS_ADVICE =
  'Call the steps in turn from a plain function, each with its own ID: await first(job); await second({ ...job, id: `${job.id}:2` })'

/** A pool's identity, and its maximum number of connections. */
export interface SizedPool {
  pool: object
  poolSize: number
}

interface Share {
  size: number
  /** The type of each running job. */
  running: string[]
  /** The function that starts each waiting job, and the job's type, oldest first. */
  waiting: Map<() => void, string>
  /** The job whose code is calling. Code that a job has started can outlive it. */
  caller: AsyncLocalStorage<{ isRunning: boolean }>
}

// A bundler can load several copies of this module for one pool.
const globals = globalThis as Record<symbol, WeakMap<object, Share> | undefined>
const shares = (globals[Symbol.for('@redrive/node.poolShares')] ??= new WeakMap<object, Share>())

/** Run a job within the pool's share. Delay the job if it has to wait too long, or if its sender left meanwhile. */
export async function withinShare(
  pool: SizedPool,
  type: string,
  hasSenderLeft: () => boolean,
  run: () => Promise<void>,
): Promise<void> {
  const share = shareOf(pool)
  // A nested call would wait for a turn that its own caller may hold.
  if (share.caller.getStore()?.isRunning) {
    throw new PermanentError(`${type} called once() inside another once() on the same pool. ${STEPS_ADVICE}`)
  }
  const job = { isRunning: true }
  const mustWait = !tryAcquire(share, type)
  if (mustWait) await waitForTurn(share, type)
  try {
    if (mustWait && hasSenderLeft()) throw new DelayedError(DELAY_MS)
    await share.caller.run(job, run)
  } finally {
    job.isRunning = false
    share.running.splice(share.running.indexOf(type), 1)
    for (const [start, waitingType] of share.waiting) {
      if (tryAcquire(share, waitingType)) start()
    }
  }
}

/** Count a job as running if it fits. No type fills a share of three or more, or its long jobs would stop all others. */
function tryAcquire({ size, running }: Share, type: string): boolean {
  const typeLimit = size < 3 ? size : size - 1
  if (running.length >= size || running.filter((other) => other === type).length >= typeLimit) return false
  running.push(type)
  return true
}

function shareOf({ pool, poolSize }: SizedPool): Share {
  let share = shares.get(pool)
  if (!share) {
    if (poolSize < 2) {
      process.emitWarning(
        "once() holds the pool's only connection, so a job that also queries the pool will hang. Set the pool's max to 2 or more",
        { code: 'REDRIVE_POOL_OF_ONE' },
      )
    }
    share = { size: Math.max(1, Math.floor(poolSize / 2)), running: [], waiting: new Map(), caller: new AsyncLocalStorage() }
    shares.set(pool, share)
  }
  return share
}

function waitForTurn({ waiting }: Share, type: string): Promise<void> {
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
    waiting.set(start, type)
  })
}
