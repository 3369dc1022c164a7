import { createHandler } from '@redrive/node'

class CardDeclined extends Error {
  name = 'CardDeclined'
}

export const handler = createHandler({
  secret: process.env.JOBS_SECRET,
  jobs: {
    'jobs.receipt': () => {},
    'jobs.charge': () => Promise.reject(new CardDeclined()),
  },
})
