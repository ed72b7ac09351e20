# yaml-language-server: $schema=/usr/share/curfew/curfew.schema.json
# An example for /etc/curfew/curfew.yaml, which curfew setup writes. Every key has a comment, or a default that mostly fits.
#
#	curfew config check /etc/curfew/curfew.yaml    # every mistake, with its line and a hint
#	systemctl reload curfew                        # after a change
#
# All keys: https://github.com/curfew-proxy/curfew/blob/main/docs/reference/configuration.md

# How browsers and clients reach this host. The gateway's port is for signing in, and for all services by name.
url: https://curfew.example.com:8443
listen: [0.0.0.0:8443]

# Without a certificate, the agent makes its own, and users compare its fingerprint at their first sign-in.
#tls: {certificate: tls.pem, key: tls.key}

sessions:
  absolute_timeout: 12h # every session ends after this time
  idle_timeout: 1h # or after this time without activity

providers:
  - name: sso
    issuer: https://login.example.com
    client_id: curfew
    client_secret_file: client-secret # in the directory of this file; mode 0600
    # Register this redirect URL at the provider: https://curfew.example.com:8443/callback/sso

services:
  - name: db
    upstream: 10.0.0.5:5432
    protocol: postgres # so that a kill cancels running statements, and psql shows the reason
    listen: [0.0.0.0:5432] # its own port, for psql without curfew connect
    allow: '"dba" in identity.groups'
  - name: web
    upstream: 10.0.0.7:80
    protocol: http # for browsers, which need a certificate that they trust
    host: wiki.example.com # a name that leads to this host
    allow: '"staff" in identity.groups' # 'true' would admit everybody who can sign in
#  - name: ssh
#    upstream: 127.0.0.1:22
#    protocol: ssh
#    allow: '"ops" in identity.groups'
#    # A kill also ends what the person has started on this host. On a shared account, that
#    # includes other people's panes in a tmux server that the person has started.
#    # To turn that off, set processes: never. With end-with-session, timeouts and sign-outs end it, too.

# Who may end sessions and see connections from another machine. On this host, root may.
#admins:
#  - {allow: '"security" in identity.groups', roles: [view, kill]}
