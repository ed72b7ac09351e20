// SPDX-License-Identifier: Apache-2.0

// A certified OpenID provider for tests. argv[2] has its configuration as JSON:
//   port      port on 127.0.0.1; 0: a free one
//   issuer    the issuer URL; empty: the address of the server
//   clients   client metadata (OpenID Connect Dynamic Client Registration 1.0, section 2)
//   users     { name: { claims } }; the login form accepts a name with any password
//   ttl       lifetimes in seconds, by model name
//   plain     opaque subjects, and the default rule for the rotation of refresh tokens; otherwise each is rotated
//   onlyUserInfo  leaves the groups out of ID tokens
// Claims are only in userinfo, and a refresh token needs offline_access with consent: these are the defaults.
// When it is ready, it writes {"issuer": ...} to standard output. Each line of standard input is an order of an administrator. The answer has
// all tokens issued so far, in "tokens":
//   {"claims": {name: {claims}}}  changes the claims of users
//   {"revoke": name}              revokes the grants of a user
//   {"disable": name}             removes a user, and leaves the grants
// It ends with its standard input, so it does not outlive the test.

import { createHash } from 'node:crypto';
import http from 'node:http';
import { createRequire } from 'node:module';
import readline from 'node:readline';

// npm run build joins the hundreds of files of oidc-provider in one, which loads in a third of the time.
const Provider = createRequire(import.meta.url)('./node_modules/provider.cjs').default;

const config = JSON.parse(process.argv[2]);
const server = http.createServer();
const grants = {}; // by user: the ids of what was granted
const tokens = [];
let administer;
const opaqueSubjects = {
  subjectTypes: ['pairwise'],
  /** @type {(ctx: unknown, account: string) => Promise<string>} */
  pairwiseIdentifier: async (ctx, account) => createHash('sha256').update(account).digest('base64url'),
};

server.listen(config.port, '127.0.0.1', () => {
  const issuer = config.issuer || `http://127.0.0.1:${server.address().port}`;
  const provider = new Provider(issuer, {
    clients: config.clients,
    claims: {
      openid: ['sub', 'groups'],
      profile: ['name', 'preferred_username'],
      email: ['email', 'email_verified'],
    },
    ...(config.plain ? opaqueSubjects : { rotateRefreshToken: true }),
    features: {
      devInteractions: { enabled: true },
      revocation: { enabled: true },
      introspection: { enabled: true },
      backchannelLogout: { enabled: true },
      deviceFlow: { enabled: true },
      clientCredentials: { enabled: true },
      resourceIndicators: { // access tokens for whatever is asked for are signed, and say so
        enabled: true,
        getResourceServerInfo: async () => ({ scope: '', accessTokenFormat: 'jwt' }),
      },
    },
    async findAccount(ctx, id) {
      if (!(id in (config.users ?? {}))) return undefined;
      /** @param {string} use */
      const claims = async (use) => {
        const all = { sub: id, ...config.users[id] };
        if (config.onlyUserInfo && use === 'id_token') delete all.groups;
        return all;
      };
      return { accountId: id, claims };
    },
    cookies: { keys: ['a key for tests'] },
    ttl: config.ttl ?? {},
    fetch: (url, options) => fetch(url, { ...options, dispatcher: undefined }), // the clients of tests are on loopback
  });
  provider.use(async (ctx, next) => {
    await next();
    if (ctx.oidc?.route === 'device_authorization' && ctx.body) ctx.body.interval = 1; // tests do not wait for five seconds
  });
  provider.on('server_error', (ctx, err) => console.error(err));
  provider.on('grant.success', (ctx) => {
    const code = ctx.oidc.entities.AuthorizationCode ?? ctx.oidc.entities.DeviceCode;
    if (code) (grants[code.accountId] ??= []).push(code.grantId);
    for (const kind of ['access_token', 'refresh_token', 'id_token']) {
      if (ctx.body?.[kind]) tokens.push(ctx.body[kind]);
    }
  });
  administer = async (order) => {
    if (order.claims) Object.assign(config.users, order.claims);
    if (order.disable) delete config.users[order.disable];
    for (const id of grants[order.revoke] ?? []) {
      await (await provider.Grant.find(id))?.destroy(); // a refresh at the same time can still save a token
      await provider.RefreshToken.revokeByGrantId(id);
      await provider.AccessToken.revokeByGrantId(id);
    }
  };
  server.on('request', provider.callback());
  process.stdout.write(`${JSON.stringify({ issuer })}\n`);
});

const orders = readline.createInterface({ input: process.stdin });
orders.on('line', async (line) => {
  await administer(JSON.parse(line));
  process.stdout.write(`${JSON.stringify({ tokens })}\n`);
});
orders.on('close', () => process.exit(0));
