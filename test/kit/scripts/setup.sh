#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Installs the servers and tools for tests and measurements, as root on Debian or Ubuntu. If none is missing, it contacts no package
# server. The tests themselves install the npm packages that they need. A package that the system lacks is left out, and
# its tests are skipped: see kit.Unavailable. It first says what it will install; with DRY_RUN=1 it stops there.
# With LIST=1 it only prints the programs and files of the groups.
#
#	setup.sh [GROUP...]     default: long
#
#	unit        for the tests of make test that need no privileges of the kernel
#	core        also the rest for make test
#	extra       also for the tests of make test-long that are not long, some of which .ci/run runs
#	long        also the rest for make test-long
#	soak        also JupyterLab
#	record      long, and the programs whose traffic proxy/testdata/traffic has
#	node        Node.js 26, unless it is in PATH
#	race        a C compiler, for the race detector
#	spin        race, and the model checker
#	generate    linters, and compilers for the BPF programs and the cluster's messages (the committed files are from Debian 12)
#	bench       extra, nginx for comparison, Kubernetes, and the load generators of PostgreSQL and Redis
#	packages    tools that check packages for other systems
#	kernels     tools that boot a bare kernel
#	vm          also the other tools for virtual machines and the container image
#	vm-arm64    tools for the arm64 machine
#	kubernetes  extra, vm, and kubernetes-programs, which is Kubernetes and Helm
#	ansible     vm, and Ansible
#	wine        extra, and Wine for the Windows program
set -euo pipefail
cd "$(dirname "$0")/../../.."

declare -A packages=()     # command or file -> Debian package
declare -A environments=() # file below /opt/curfew-test- -> packages of conda-forge
want() { # GROUP
	case $1 in
	unit)
		want node
		packages+=(
			[psql]=postgresql-client [/usr/lib/postgresql/*/bin/postgres]=postgresql
			[ssh]=openssh-client [setpriv]=util-linux [git]=git [lsof]=lsof
			[dbus-daemon]=dbus-daemon [openssl]=openssl
		)
		;;
	core)
		want unit
		packages+=([/usr/sbin/nft]=nftables [/usr/sbin/mkfs.ext4]=e2fsprogs)
		# Ubuntu has Chromium only as a snap. Google's build works, too.
		command -v google-chrome >/dev/null || packages+=([chromium]=chromium)
		;;
	extra)
		want core
		packages+=(
			[redis-server]=redis-server [redis-cli]=redis-tools
			[Xvfb]=xvfb [xauth]=xauth [xdotool]=xdotool
			[php]=php-cli [/usr/lib/php/*/dom.so]=php-xml [/usr/share/simplesamlphp/www/index.php]=simplesamlphp
			[/usr/sbin/rsyslogd]=rsyslog [/usr/lib/*/rsyslog/lmnsd_ossl.so]=rsyslog-openssl
			[/usr/sbin/pgbouncer]=pgbouncer [/usr/sbin/haproxy]=haproxy [/usr/sbin/squid]=squid
			[mariadb]=mariadb-client [/usr/sbin/mariadbd]=mariadb-server
			[/usr/sbin/sshd]=openssh-server [rsync]=rsync [curl]=curl [jq]=jq
			[/usr/sbin/ip]=iproute2 [ss]=iproute2 [python3]=python3-minimal
			[/usr/lib/python3/dist-packages/psycopg2/__init__.py]=python3-psycopg2
			[/usr/lib/python3/dist-packages/paramiko/__init__.py]=python3-paramiko
			[/usr/lib/python3/dist-packages/invoke/__init__.py]=python3-invoke
		)
		environments+=(
			[mysql/bin/mysqld]="mysql-server=8.4 mysql-client=8.4"
			[redis/bin/redis-server]="redis-server=8.8"
			[valkey/bin/valkey-server]="valkey-server=9.1" # its package conflicts with that of Redis
		)
		;;
	long)
		want extra
		want spin
		packages+=(
			[javac]=default-jdk-headless [/usr/share/java/postgresql.jar]=libpostgresql-jdbc-java
			[/usr/share/java/mariadb-java-client.jar]=libmariadb-java [/usr/share/java/HikariCP.jar]=libhikaricp-java
			[/usr/share/lemonldap-ng/portal/htdocs/index.psgi]=liblemonldap-ng-portal-perl [plackup]=libplack-perl
			[/usr/lib/*/perl5/*/DBD/SQLite.pm]=libdbd-sqlite3-perl [/usr/share/perl5/Config/IniFiles.pm]=libconfig-inifiles-perl
			[/usr/share/perl5/GD/SecurityImage.pm]=libgd-securityimage-perl [/usr/share/perl5/IO/String.pm]=libio-string-perl
			[/usr/share/perl5/IPC/Run.pm]=libipc-run-perl [/usr/share/perl5/Convert/Base32.pm]=libconvert-base32-perl
			[/usr/share/perl5/Image/Magick.pm]=libimage-magick-perl [/usr/share/perl5/MIME/Entity.pm]=libmime-tools-perl
			[/usr/share/perl5/String/Random.pm]=libstring-random-perl [/usr/lib/python3*/sqlite3/__init__.py]=python3
			[/usr/lib/*/perl5/*/Unicode/String.pm]=libunicode-string-perl
			[/usr/share/gitweb/gitweb.cgi]=git [/usr/share/perl5/CGI.pm]=libcgi-pm-perl
			[/usr/sbin/mosquitto]=mosquitto [mosquitto_sub]=mosquitto-clients [etcd]=etcd-server [etcdctl]=etcd-client
			[Xtigervnc]=tigervnc-standalone-server [xtigervncviewer]=tigervnc-viewer [xclock]=x11-apps
			[mutter]=mutter [Xwayland]=xwayland
			[firefox-esr]=firefox-esr [rclone]=rclone [git-lfs]=git-lfs [docker-registry]=docker-registry [litmus]=litmus
			[/usr/lib/python3/dist-packages/pymongo/__init__.py]=python3-pymongo
			[/usr/lib/python3/dist-packages/redis/__init__.py]=python3-redis
			[ansible-playbook]=ansible-core [/usr/lib/python3/dist-packages/apt/__init__.py]=python3-apt [rpm]=rpm
			[sudo]=sudo [certbot]=certbot [pebble]=pebble
			# Without dbconfig-sqlite3, the package of Glewlwyd would look for a database server on this machine.
			[glewlwyd]=glewlwyd [sqlite3]=sqlite3 [/usr/share/doc/dbconfig-sqlite3/copyright]=dbconfig-sqlite3
		)
		environments+=(
			[tunnels/bin/mongod]="mongodb=8 kubernetes-client=1.34"
			[openssh/bin/sshd]="openssh=10" # penalties came with 9.8
			[gitea/bin/gitea]="gitea=1.25" [k9s/bin/k9s]="k9s=0.50"
			[powershell/bin/pwsh]="powershell=7"
		)
		want kubernetes-programs
		;;
	soak)
		want long
		environments+=([jupyter/bin/jupyter-lab]="jupyterlab=4")
		;;
	record)
		want long
		packages+=(
			[/usr/lib/rabbitmq/bin/rabbitmq-server]=rabbitmq-server [amqp-consume]=amqp-tools
			[/usr/sbin/nats-server]=nats-server [/usr/lib/*/libnats.so]=libnats-dev
			[/usr/sbin/xrdp]=xrdp [xfreerdp]=freerdp2-x11 [freerdp-shadow-cli]=freerdp2-shadow-x11 [xterm]=xterm
			[/usr/lib/python3/dist-packages/pika/__init__.py]=python3-pika
			[/usr/lib/python3/dist-packages/grpc/__init__.py]=python3-grpcio
			[/usr/lib/python3/dist-packages/paho/mqtt/client.py]=python3-paho-mqtt
		)
		;;
	node) [[ $(node --version 2>/dev/null) =~ ^v([0-9]+) ]] && ((BASH_REMATCH[1] >= 26)) || environments+=([node/bin/node]="nodejs=26") ;;
	race) packages+=([gcc]=gcc [/usr/include/stdio.h]=libc6-dev) ;;
	spin)
		want race # Spin's verifiers are C programs
		packages+=([spin]=spin)
		;;
	generate)
		want race # for the system's headers
		want node
		packages+=(
			[clang]=clang [llvm-strip]=llvm [/usr/include/bpf/bpf_helpers.h]=libbpf-dev [protoc]=protobuf-compiler
			[promtool]=prometheus [pyflakes3]=pyflakes3 [shellcheck]=shellcheck [javac]=default-jdk-headless
			[ansible-lint]=ansible-lint
		)
		environments+=([helm/bin/helm]="kubernetes-helm=4" [actionlint/bin/actionlint]="actionlint=1")
		;;
	bench)
		want extra
		want kubernetes-programs
		packages+=(
			[/usr/sbin/nginx]=nginx [/usr/lib/nginx/modules/ngx_stream_module.so]=libnginx-mod-stream
			[/usr/lib/postgresql/*/bin/pgbench]=postgresql [redis-benchmark]=redis-tools
		)
		;;
	packages) packages+=([qemu-aarch64-static]=qemu-user-static [rpm]=rpm [jq]=jq [bsdtar]=libarchive-tools) ;;
	kernels)
		packages+=(
			[qemu-system-x86_64]=qemu-system-x86 [cpio]=cpio [xz]=xz-utils [/usr/sbin/mkfs.ext4]=e2fsprogs
			[/usr/share/doc/busybox-static/copyright]=busybox-static # the package busybox needs libraries
		)
		;;
	vm)
		want kernels
		packages+=(
			[debootstrap]=debootstrap [depmod]=kmod [mke2fs]=e2fsprogs [podman]=podman
			[ssh]=openssh-client [python3]=python3-minimal
			[rpm]=rpm [jq]=jq [bsdtar]=libarchive-tools # for versions.sh
		)
		;;
	vm-arm64) packages+=([qemu-system-aarch64]=qemu-system-arm [cpio]=cpio [depmod]=kmod) ;;
	kubernetes)
		want extra
		want vm
		want kubernetes-programs
		;;
	kubernetes-programs)
		environments+=(
			[helm/bin/helm]="kubernetes-helm=4"
			[kubernetes/bin/kubelet]="kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 etcd coredns"
		)
		;;
	ansible)
		want vm
		packages+=([ansible-playbook]=ansible-core [systemd-nspawn]=systemd-container [/usr/sbin/ip]=iproute2)
		;;
	wine)
		want extra
		packages+=([wine]=wine [/usr/lib/wine/wine64]=wine64 [x86_64-w64-mingw32-ld]=binutils-mingw-w64-x86-64)
		;;
	*)
		echo "setup: there is no group $1: the top of $0 lists them" >&2
		exit 2
		;;
	esac
}
for group in "${@:-long}"; do
	want "$group"
done
if [ -n "${LIST:-}" ]; then
	{
		printf '%s\n' "${!packages[@]}"
		for file in "${!environments[@]}"; do echo "/opt/curfew-test-$file"; done
	} | sort
	exit 0
fi

missing=()
for tool in "${!packages[@]}"; do
	command -v "$tool" >/dev/null 2>&1 || compgen -G "$tool" >/dev/null || missing+=("${packages[$tool]}")
done
if [ ${#missing[@]} -gt 0 ]; then
	command -v apt-get >/dev/null || { echo "setup: missing ${missing[*]}: not a Debian or Ubuntu machine, install them by hand" >&2; exit 1; }
	[ "$(id -u)" != 0 ] || apt-get update -qq || echo "setup: going on with the old package lists" >&2
	# Without lists, apt knows no package, and all would be left out.
	[ -n "$(apt-get indextargets 'Created-By: Packages')" ] ||
		{ echo "setup: missing ${missing[*]}, and apt has no package lists: run apt-get update as root" >&2; exit 1; }
	installable=$(test/kit/scripts/installable.sh "${missing[@]}")
	read -ra missing <<<"${installable//$'\n'/ }"
fi
# Debian lacks Node.js 26, MySQL, MongoDB, and a Redis or Valkey that takes its user from a certificate. conda-forge has
# them, for machines with micromamba. Elsewhere, their tests are skipped, or fail in CI.
declare -A conda=() # directory -> packages
if command -v micromamba >/dev/null && [ "$(id -u)" = 0 ]; then
	for file in "${!environments[@]}"; do
		[ -x "/opt/curfew-test-$file" ] || conda[/opt/curfew-test-${file%%/*}]=${environments[$file]}
	done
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
if [ -n "${DRY_RUN:-}" ]; then
	[ $((${#missing[@]} + ${#conda[@]})) -gt 0 ] || echo "setup: there is nothing to install"
	exit 0
fi

if [ ${#missing[@]} -gt 0 ]; then
	DEBIAN_FRONTEND=noninteractive test/kit/scripts/no-services.sh "${install[@]}" -qq >/dev/null
fi
for dir in "${!conda[@]}"; do
	read -ra wanted <<<"${conda[$dir]}"
	micromamba create -y -q -p "$dir" -c conda-forge --override-channels "${wanted[@]}" >/dev/null ||
		{ rm -rf "$dir"; echo "setup: ${conda[$dir]} is not available: its tests cannot run" >&2; }
done
