#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Installs the servers and tools for tests and measurements, as root on Debian or Ubuntu. If none is missing, it contacts no package
# server. The tests themselves install the npm packages that they need. A package that the system lacks is left out, and
# its tests are skipped: see peers.Unavailable. It first says what it will install; with DRY_RUN=1 it stops there.
#
#	setup.sh            for make test
#	setup.sh generate   also linters, and compilers for the BPF programs and the cluster's messages (the committed files are from Debian 12)
#	setup.sh bench      also nginx, for comparison, and the load generators of PostgreSQL and Redis
#	setup.sh packages   also tools that check packages for other systems
#	setup.sh vm         also tools for virtual machines and the container image
#	setup.sh vm-arm64   also tools for the arm64 machine
#	setup.sh kubernetes also the tools of vm, and Kubernetes and Helm from conda-forge
#	setup.sh soak       also JupyterLab, from conda-forge
#	setup.sh wine       also Wine, for the Windows program
#	setup.sh missing    installs nothing, and prints what make test lacks
set -euo pipefail
cd "$(dirname "$0")/../.."

# command or file -> Debian package
declare -A packages=(
	[psql]=postgresql-client [/usr/lib/postgresql/*/bin/postgres]=postgresql
	[/usr/sbin/pgbouncer]=pgbouncer [/usr/sbin/haproxy]=haproxy
	[redis-server]=redis-server [redis-cli]=redis-tools
	[mariadb]=mariadb-client [/usr/sbin/mariadbd]=mariadb-server
	[ssh]=openssh-client [/usr/sbin/sshd]=openssh-server [rsync]=rsync
	[/usr/sbin/ip]=iproute2 [/usr/sbin/nft]=nftables [ss]=iproute2 [setpriv]=util-linux
	[fsfreeze]=util-linux [mkfs.ext4]=e2fsprogs [git]=git
	[dbus-daemon]=dbus [openssl]=openssl [python3]=python3-minimal [npm]=npm [node]=nodejs
	[/usr/lib/python3/dist-packages/psycopg2/__init__.py]=python3-psycopg2
	[javac]=default-jdk-headless [/usr/share/java/postgresql.jar]=libpostgresql-jdbc-java
	[/usr/share/java/mariadb-java-client.jar]=libmariadb-java [/usr/share/java/HikariCP.jar]=libhikaricp-java
	[php]=php-cli [/usr/lib/php/*/dom.so]=php-xml [/usr/share/simplesamlphp/www/index.php]=simplesamlphp
	[/usr/sbin/rsyslogd]=rsyslog [/usr/lib/*/rsyslog/lmnsd_ossl.so]=rsyslog-openssl
	[/usr/share/lemonldap-ng/portal/htdocs/index.psgi]=liblemonldap-ng-portal-perl [plackup]=libplack-perl
	[/usr/lib/*/perl5/*/DBD/SQLite.pm]=libdbd-sqlite3-perl [/usr/share/perl5/Config/IniFiles.pm]=libconfig-inifiles-perl
	[/usr/share/perl5/GD/SecurityImage.pm]=libgd-securityimage-perl [/usr/share/perl5/IO/String.pm]=libio-string-perl
	[/usr/share/perl5/IPC/Run.pm]=libipc-run-perl [/usr/share/perl5/Convert/Base32.pm]=libconvert-base32-perl
	[/usr/share/perl5/Image/Magick.pm]=libimage-magick-perl [/usr/share/perl5/MIME/Entity.pm]=libmime-tools-perl
	[/usr/share/perl5/String/Random.pm]=libstring-random-perl [/usr/lib/python3*/sqlite3/__init__.py]=python3
	[/usr/lib/*/perl5/*/Unicode/String.pm]=libunicode-string-perl
	[/usr/share/gitweb/gitweb.cgi]=git [/usr/share/perl5/CGI.pm]=libcgi-pm-perl
	[/usr/sbin/mosquitto]=mosquitto [mosquitto_sub]=mosquitto-clients [etcd]=etcd-server [etcdctl]=etcd-client
	[Xtigervnc]=tigervnc-standalone-server [xtigervncviewer]=tigervnc-viewer [xdotool]=xdotool [xclock]=x11-apps
	[/usr/lib/python3/dist-packages/pymongo/__init__.py]=python3-pymongo
	[spin]=spin [gcc]=gcc [/usr/include/stdio.h]=libc6-dev # Spin's verifiers are C programs
)
# Ubuntu has Chromium only as a snap. Google's build works, too.
command -v google-chrome >/dev/null || packages+=([chromium]=chromium)
case "${1:-}" in
generate) packages+=([clang]=clang [llvm-strip]=llvm [/usr/include/bpf/bpf_helpers.h]=libbpf-dev [protoc]=protobuf-compiler [promtool]=prometheus
	[pyflakes3]=pyflakes3 [shellcheck]=shellcheck) ;;
bench) packages+=([/usr/sbin/nginx]=nginx [/usr/lib/nginx/modules/ngx_stream_module.so]=libnginx-mod-stream
	[/usr/lib/postgresql/*/bin/pgbench]=postgresql [redis-benchmark]=redis-tools) ;;
packages) packages+=([qemu-aarch64-static]=qemu-user-static) ;;
wine) packages+=([wine]=wine [/usr/lib/wine/wine64]=wine64 [x86_64-w64-mingw32-ld]=binutils-mingw-w64-x86-64) ;;
vm | kubernetes) packages+=([qemu-system-x86_64]=qemu-system-x86 [debootstrap]=debootstrap [busybox]=busybox-static [cpio]=cpio [depmod]=kmod [mke2fs]=e2fsprogs [xz]=xz-utils [podman]=podman) ;;
vm-arm64) packages+=([qemu-system-aarch64]=qemu-system-arm [cpio]=cpio [depmod]=kmod) ;;
esac
case "${1:-}" in
packages | vm) packages+=([rpm]=rpm [jq]=jq [bsdtar]=libarchive-tools) ;; # for versions.sh
kubernetes) packages+=([jq]=jq [curl]=curl) ;;
esac
missing=()
for tool in "${!packages[@]}"; do
	command -v "$tool" >/dev/null 2>&1 || compgen -G "$tool" >/dev/null || missing+=("${packages[$tool]}")
done
mysql=/opt/curfew-test-mysql
tunnels=/opt/curfew-test-tunnels
redis=/opt/curfew-test-redis
valkey=/opt/curfew-test-valkey # its package conflicts with that of Redis
if [ "${1:-}" = missing ]; then
	[ -x "$mysql/bin/mysqld" ] || missing+=(mysql)
	[ -x "$tunnels/bin/mongod" ] || missing+=(mongodb)
	[ -x "$redis/bin/redis-server" ] || missing+=(redis-8)
	[ -x "$valkey/bin/valkey-server" ] || missing+=(valkey)
	echo "${missing[*]}"
	exit
fi
if [ ${#missing[@]} -gt 0 ]; then
	command -v apt-get >/dev/null || { echo "setup: missing ${missing[*]}: not a Debian or Ubuntu machine, install them by hand" >&2; exit 1; }
	[ "$(id -u)" != 0 ] || apt-get update -qq || echo "setup: going on with the old package lists" >&2
	# Without lists, apt knows no package, and all would be left out.
	[ -n "$(apt-get indextargets 'Created-By: Packages')" ] ||
		{ echo "setup: missing ${missing[*]}, and apt has no package lists: run apt-get update as root" >&2; exit 1; }
	installable=$(test/scripts/installable.sh "${missing[@]}")
	read -ra missing <<<"${installable//$'\n'/ }"
fi
# Debian lacks MySQL, MongoDB, and a Redis or Valkey that takes its user from a certificate. conda-forge has them, for
# machines with micromamba. Elsewhere, their tests are skipped, or fail in CI.
declare -A conda=() # directory -> packages
if command -v micromamba >/dev/null && [ "$(id -u)" = 0 ]; then
	[ -x "$mysql/bin/mysqld" ] || conda[$mysql]="mysql-server=8.4 mysql-client=8.4"
	[ -x "$tunnels/bin/mongod" ] || conda[$tunnels]="mongodb=8 kubernetes-client=1.34"
	[ -x "$redis/bin/redis-server" ] || conda[$redis]="redis-server=8.8"
	[ -x "$valkey/bin/valkey-server" ] || conda[$valkey]="valkey-server=9.1"
	jupyter=/opt/curfew-test-jupyter
	[ "${1:-}" != soak ] || [ -x "$jupyter/bin/jupyter-lab" ] || conda[$jupyter]="jupyterlab=4"
	helm=/opt/curfew-test-helm kubernetes=/opt/curfew-test-kubernetes
	[[ ${1:-} != @(generate|kubernetes) ]] || [ -x "$helm/bin/helm" ] || conda[$helm]="kubernetes-helm=4"
	[ "${1:-}" != kubernetes ] || [ -x "$kubernetes/bin/kubelet" ] ||
		conda[$kubernetes]="kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 etcd coredns"
fi

install=(apt-get install -y --no-install-recommends "${missing[@]}")
if [ ${#missing[@]} -gt 0 ]; then
	[ "$(id -u)" = 0 ] || { echo "setup: missing ${missing[*]}: run as root, or install them" >&2; exit 1; }
	count=$("${install[@]}" --simulate | grep -c '^Inst ')
	echo "setup: will install $count packages with apt, and neither start nor enable their services. These need the others:"
	printf '%s\n' "${missing[@]}" | sort -u | paste -sd ' ' | fold -s -w 116 | sed 's/^/  /'
fi
for dir in "${!conda[@]}"; do
	echo "setup: will install ${conda[$dir]} from conda-forge in $dir"
done
[ "${DRY_RUN:-}" = "" ] || exit 0

if [ ${#missing[@]} -gt 0 ]; then
	DEBIAN_FRONTEND=noninteractive test/scripts/no-services.sh "${install[@]}" -qq >/dev/null
fi
for dir in "${!conda[@]}"; do
	read -ra wanted <<<"${conda[$dir]}"
	micromamba create -y -q -p "$dir" -c conda-forge --override-channels "${wanted[@]}" >/dev/null ||
		{ rm -rf "$dir"; echo "setup: ${conda[$dir]} is not available: its tests cannot run" >&2; }
done
