export { PROFILES, type ProfileName } from './profiles.ts';
export {
  type DemoRequest,
  PROFILE_NAMES,
  type SynthesisRequest,
  synthesize,
  synthesizeDemo,
} from './synthesize.ts';
