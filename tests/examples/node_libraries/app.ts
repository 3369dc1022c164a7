// The application that the manual's recipes import.
import { PrismaPg } from '@prisma/adapter-pg'
import { createHandler, type Job, Publisher } from '@redrive/node'
import createKnex from 'knex'
import { PrismaClient } from './generated/client.js'

export const url = process.env.DATABASE_URL ?? ''
export const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: url, max: 4 }) })
export const knex = createKnex({ client: 'pg', connection: url, pool: { min: 0, max: 4 } })
export const jobs = new Publisher({ destination: 'jobs' })

export const secret = `whsec_${'a'.repeat(32)}`
export const received: Job[] = []
export const handler = createHandler({ secret, jobs: { 'jobs.receipt': (job) => received.push(job) } })
export class AppModule {}
