import { flag, type OptionTable, word } from '../../arguments.ts';

/** Options for signing in with JupyterHub or an OpenID provider; `describedSignIn` reads them. */
export const SIGN_IN_FLAGS: OptionTable = {
  jupyterhub: word(
    'URL of a JupyterHub whose users may come in with the tokens of their servers; none: no more',
  ),
  openid: word('JSON file that names an OpenID provider with which people sign in; none: no more'),
  'jupyterhub-admins': flag('administrators of that hub are administrators here too'),
};
