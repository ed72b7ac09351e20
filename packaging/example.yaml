# yaml-language-server: $schema=/usr/share/curfew/curfew.schema.json
# An example of /etc/curfew/curfew.yaml, which curfew setup writes. Every key has either a comment or a sensible default.
#
#	curfew config check /etc/curfew/curfew.yaml    # lists every error, with its line and a hint
#	systemctl reload curfew                        # after a change
#
# All keys: https://github.com/curfew-proxy/curfew/blob/main/docs/reference/configuration.md

# How browsers and clients reach this host. The main port handles sign-ins and serves every service by name.
url: https://curfew.example.com:8443
listen: [0.0.0.0:8443]

# Without a certificate, the agent generates its own, and users confirm its fingerprint the first time they sign in.
#tls: {certificate: tls.pem, key: tls.key}

sessions:
  absolute_timeout: 12h # every session expires after this long
  idle_timeout: 1h # or after this long without activity

providers:
  - name: sso
    issuer: https://login.example.com
    client_id: curfew
    client_secret_file: client-secret # relative to this file's directory; mode 0600
    # Register this redirect URL with the provider: https://curfew.example.com:8443/callback/sso

services:
  - name: db
    upstream: 10.0.0.5:5432
    protocol: postgres # so that a kill cancels running statements and psql shows the reason
    listen: [0.0.0.0:5432] # its own port, for psql without curfew connect
    allow: '"dba" in identity.groups'
  - name: web
    upstream: 10.0.0.7:80
    protocol: http # for browsers, which need a certificate that they trust
    host: wiki.example.com # a name that resolves to this host
    allow: '"staff" in identity.groups' # 'true' would allow everyone who can sign in
#  - name: ssh
#    upstream: 127.0.0.1:22
#    protocol: ssh
#    allow: '"ops" in identity.groups'
#    # A kill also stops any processes that the user started on this host. On a shared account,
#    # that includes other users' panes in a tmux server that this user started.
#    # To turn that off, set processes: never. With end-with-session, timeouts and sign-outs also stop them.

# Who can kill sessions and view connections from another machine. On this host, root always can.
#admins:
#  - {allow: '"security" in identity.groups', roles: [view, kill]}
