export type { Held, ParkAnswer } from './cuda.ts';
