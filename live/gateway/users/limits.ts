import { DEFAULT_MAX_TOKEN_DAYS } from '../../protocol/api/sign-in-links-and-csv.ts';
import { LONG_DURATION_BOUNDS, limitDefaultsOf } from '../../protocol/limit-definitions.ts';

const TOKEN_LIFE = { type: 'integer', max: 36_500 } as const;

export const TOKEN_OPTION_SPECS = {
  mostTokens: [10_000, 'most tokens of all users together'],
  mostUsers: [100_000, 'most users, including removed ones whose names are not released'],
  tokenDays: [90, 'default lifetime of a token', TOKEN_LIFE],
  mostTokenDays: [DEFAULT_MAX_TOKEN_DAYS, 'longest lifetime of a token', TOKEN_LIFE],
  cookieMs: [
    604_800_000,
    'lifetime of the cookie that replaces a token in a browser',
    LONG_DURATION_BOUNDS,
  ],
} as const;

/** Limits on users and their tokens, with their defaults. */
export const TOKEN_LIMITS = limitDefaultsOf(TOKEN_OPTION_SPECS);
