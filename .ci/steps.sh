# Functions that .ci/run and .ci/soak share. A script goes on after a failed step, so that one run
# shows every failure, and ends with finish.
set -euo pipefail
if [ "${BASH_VERSINFO[0]}" -lt 4 ]; then
	echo "$0 needs bash 4 or later, and this is $BASH_VERSION. On macOS: brew install bash" >&2
	exit 2
fi
cd "$(dirname "${BASH_SOURCE[0]}")/.."

out=$(mktemp -d)
touch "$out/results"
job="" # the process group of the steps that run in the background
cleanups=(stop_background) # the functions that run at the exit
trap 'for cleanup in "${cleanups[@]}"; do "$cleanup" || true; done; rm -rf "$out"' EXIT

stop_background() { [ -z "$job" ] || kill -- "-$job" 2>/dev/null; }

# Everything is built with -trimpath and without cgo, as a release is. So the tests, the linter and
# the builds of releases share compiled packages. Only the race detector needs cgo.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS CGO_ENABLED=0
export KV_TEST_LARGE=1

# With -trimpath, a package of a dependency is compiled apart from the same package of a main module. A
# workspace makes both tiers main modules, so they share compiled packages, and one go test runs both.
workspace=$out/go.work
GOWORK=$workspace go work init "$PWD" "$PWD/tests"
# A workspace also sees modules that no build needs. One is an old genproto, whose packages are now in modules
# of their own and would be ambiguous. An empty module takes its place.
mkdir "$out/genproto" && echo "module google.golang.org/genproto" >"$out/genproto/go.mod"
GOWORK=$workspace go work edit -replace "google.golang.org/genproto=$out/genproto"
both_tiers=(./tests/... ./...) # the slowest packages start first

# in_workspace COMMAND… runs a command that may name packages of both tiers.
in_workspace() { GOWORK=$workspace "$@"; }

# With fewer garbage collections, the compiler takes a fifth less time. Tests keep the default.
compiler_gc=400

build() { GOGC=$compiler_gc go build ./...; }

# step NAME COMMAND… runs a command, and records its result and its time.
step() {
	local name=$1 began=$SECONDS result=ok
	shift
	echo "=== $name: $*"
	"$@" || result=FAILED
	printf '%-6s %5ds  %s\n' "$result" $((SECONDS - began)) "$name" | tee -a "$out/steps"
}

# buffered_step is step for the background. It prints the output at the end, so that it does not
# mix with that of tests.
buffered_step() {
	step "$@" >"$out/step.log" 2>&1
	cat "$out/step.log"
}

# start_background FUNCTION runs steps that have no time limits at the lowest priority. They use
# the time in which tests wait.
start_background() {
	set -m # gives the job a process group of its own
	{ renice -n 19 -p "$BASHPID" >/dev/null || true; "$1"; } </dev/null &
	job=$!
	set +m
}

# finish waits for the background, prints the summary, and exits with 1 if a step has failed.
finish() {
	[ -z "$job" ] || step "wait for the background" wait "$job"
	job=""
	if [ -e "$out/failures" ]; then
		echo "what failed:"
		cat "$out/failures"
		grep -E '^ *--- (FAIL|HUNG)' "$out/failures" || true # once more: a long log is often cut in its middle
	fi
	echo "=== summary"
	cat "$out/steps"
	echo "total: $(count_results "$out/results")"
	if grep -q '^FAILED' "$out/steps"; then
		echo "FAILED in ${SECONDS}s"
		exit 1
	fi
	echo "all passed in ${SECONDS}s"
}

# run_tests ARGS… runs go test in the workspace. It prints a line for each package, and keeps the output
# of failed tests for finish. It also fails if all tests are skipped, or none is selected. The tests themselves are
# outside the workspace, because they build other modules.
run_tests() {
	local log=$out/test.log status
	GOGC=$compiler_gc in_workspace go test -exec 'env -u GOGC GOWORK=off' -v -count=1 -vet=off -timeout 40m "$@" 2>&1 |
		tee "$log" | grep -a --line-buffered -E '^(ok|FAIL|panic:)[[:space:]]'
	status=${PIPESTATUS[0]}
	[ "$status" -eq 0 ] || { hung_tests "$log"; failures "$log"; } >>"$out/failures"
	grep -aE '^ *--- (PASS|FAIL|SKIP)' "$log" >>"$out/results"
	echo "tests: $(count_results "$log")"
	grep -aq '^--- PASS' "$log" || { echo "no test has passed"; return 1; }
	return "$status"
}

count_results() { # LOG
	awk '$1 == "---" { n[$2]++ } END { printf "%d passed, %d failed, %d skipped", n["PASS:"], n["FAIL:"], n["SKIP:"] }' "$1"
}

# hung_tests LOG names the tests that were running when go test timed out.
hung_tests() {
	awk '/^\trunning tests:/ { list = 1; next } list && /^\t\t/ { print "--- HUNG:", $1, $2; next } { list = 0 }' "$1"
}

# failures LOG shows the end of what each failing test printed, and what no test
# printed: a package that does not build, a panic, a race.
failures() {
	awk '
		# The array last holds the last 60 lines of each test. The array count holds how many lines it has printed.
		function show(name,   n, i) {
			n = count[name]
			if (n > 60) print "    … " n - 60 " lines before"
			for (i = n > 60 ? n - 59 : 1; i <= n; i++) print last[name, i % 60]
		}
		/^=== (RUN|PAUSE|CONT|NAME)/ { test = $3; next }
		/^ *--- (PASS|SKIP|FAIL)/ {
			if ($2 == "FAIL:") { show($3); print }
			delete count[$3]
			test = ""
			next
		}
		/^ +PASS$/ { next } # of a process that a test started
		/^(ok|PASS|FAIL|\?|testing: warning:)/ { test = ""; next } # what is set in a test may have said
		test != "" { last[test, ++count[test] % 60] = $0; next }
		{ print }
		END { for (test in count) show(test) } # never ended
	' "$1" | head -n 400
}

# lint MODULE PACKAGES… runs the linters of .golangci.yml.
lint() (
	linter=$(GOWORK=off go -C tools tool -n golangci-lint) && cd "$1" && "$linter" run --timeout 0 --allow-parallel-runners "${@:2}"
)

# check_proto uses the package that the makers of buf publish, if npm can install it.
check_proto() (
	version=$(go -C tools list -m -f '{{.Version}}' github.com/bufbuild/buf) || return
	if npm install --silent --no-save --prefix "$out/buf" "@bufbuild/buf@${version#v}"; then
		export BUF=$out/buf/node_modules/.bin/buf
	fi
	go -C tools run ./compat proto
)

# missing_packages prints the Debian packages that the checks need and this machine lacks.
missing_packages() {
	command -v chromium chromium-browser google-chrome >/dev/null || echo chromium
	command -v redis-cli >/dev/null || echo redis-tools
	command -v redis-server >/dev/null || echo redis-server
	/usr/bin/python3 -c 'import redis, limits, flask_session' 2>/dev/null || echo python3-redis python3-limits python3-flask-session
	command -v etcd >/dev/null || echo etcd-server
	command -v etcdctl >/dev/null || echo etcd-client
	command -v ip >/dev/null || echo iproute2
	command -v gcc >/dev/null || echo gcc libc6-dev
}

# missing_programs prints the other programs that the tests need and this machine lacks.
missing_programs() {
	local program
	for program in nginx promtool grpcurl; do
		command -v "$program" >/dev/null || echo "$program"
	done
	has_node || echo node
}

# has_node reports whether this machine has npm and Node.js 26 or later.
has_node() {
	command -v npm >/dev/null && node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null
}

# unpack PACKAGE PATH takes one program out of a Debian package. Installing the package would start a
# daemon that listens on all addresses.
unpack() (
	cd "$out" && timeout 120 apt-get download "$1" && dpkg-deb --extract "$1"_*.deb "$1" && mv "$1/$2" bin/
)

# from_conda PACKAGE PROGRAM… takes programs from a package of conda-forge. It needs micromamba.
from_conda() {
	local program prefix=$out/conda-$2
	timeout 120 micromamba create -y -p "$prefix" -c conda-forge "$1" || return
	for program in "${@:2}"; do
		ln -s "$prefix/bin/$program" "$out/bin/" || return
	done
}

# fetch_program NAME puts one of missing_programs into $out/bin, for this run only. Debian 12 has no
# grpcurl, which takes minutes to compile, and its Node.js is too old.
fetch_program() {
	case $1 in
	nginx) unpack nginx usr/sbin/nginx ;;
	promtool) unpack prometheus usr/bin/promtool ;;
	grpcurl) from_conda grpcurl grpcurl || GOBIN=$out/bin go install github.com/fullstorydev/grpcurl/cmd/grpcurl@v1.9.4 ;;
	node) from_conda nodejs=26 node npm npx ;;
	esac
}

# apt_install PACKAGE… installs Debian packages if it runs as root.
apt_install() {
	if [ "$(id -u)" -eq 0 ] && command -v apt-get >/dev/null; then
		{ timeout 120 apt-get update; timeout 300 apt-get install -y --no-install-recommends "$@"; } >"$out/apt.log" 2>&1 || tail "$out/apt.log"
	fi
}

# require PROGRAM PACKAGE… installs the packages if the program is missing, and fails if it is still missing then.
require() {
	command -v "$1" >/dev/null || apt_install "${@:2}"
	command -v "$1" >/dev/null || { echo "$1 is missing; on Debian: apt-get install ${*:2}"; return 1; }
}

# install_packages installs the missing packages if it runs as root, and fetches the missing programs.
# Tests skip themselves without a program that they need, so in CI one that is still missing is a failure.
install_packages() {
	local missing program
	mkdir -p "$out/bin"
	export PATH=$out/bin:$PATH
	missing=$(missing_packages | xargs)
	# shellcheck disable=SC2086 # a list of words
	[ -z "$missing$(missing_programs)" ] || apt_install $missing
	for program in $(missing_programs); do
		fetch_program "$program" >"$out/fetch.log" 2>&1 || tail "$out/fetch.log"
	done
	missing=$({ missing_packages; missing_programs; } | xargs)
	[ -z "$missing" ] && return
	echo "not installed: $missing; the tests that need them are skipped"
	[ -z "${CI:-}" ]
}
