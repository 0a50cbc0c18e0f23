# Functions that run dialkv for Windows under Wine, for .ci/soak. All workarounds for Wine are in this file.

# The first tier of these packages runs under Wine. They use real files, sockets or processes.
windows_packages=(
	./internal/server/node ./internal/ops/localcluster ./cmd/kvctl ./internal/link/... ./internal/engine
	./cmd/kvctl/internal/{backups,checks,cli,setup,target,tutorial}
	./client/{clienttest,internal/transport,sessionhttp}
	./internal/server/{nodeflags,node/internal/datadir,node/internal/frontends}
	./internal/{frontend/gateway,security/certs,sys/...,teaching/challenge,teaching/exercise}
	./jepsen-lite/{lab,nemesis,report} ./store/cp/internal/{raftgroup,raftlog}
)

# wine_gaps maps the tests that fail because of Wine to the reason.
no_reset="Wine closes a socket normally where Windows resets it"
declare -A wine_gaps=(
	[TestEachFileIsGradedByItself]="Wine reports success for a symbolic link, but creates none"
	[TestErrorsAreThoseOfPackageNet]=$no_reset
	[TestWithoutFaultsTheSocketIsBareAndRulesAreRefused]=$no_reset
)

# start_wine creates a Windows installation in $out, which stop_wine ends with all its processes.
start_wine() {
	require wine wine wine64 && require x86_64-w64-mingw32-ld binutils-mingw-w64-x86-64 || return
	export WINEPREFIX=$out/wine WINEDEBUG=-all WINEDLLOVERRIDES=mscoree,mshtml=
	# Wine's services keep their output open, so it must not be a pipe.
	mkdir "$WINEPREFIX" && wineserver --persistent >"$out/wineserver.log" 2>&1 || return
	cleanups+=(stop_wine)
	wineboot --init </dev/null >"$out/wineboot.log" 2>&1 || { cat "$out/wineboot.log"; return 1; }
	add_random_library && write_overlay
}

stop_wine() { wineserver --kill; wineserver --wait; }

# add_random_library adds the library from which Go takes random numbers. Wine 8 has the function under another name.
add_random_library() {
	local library=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
	[ ! -e "$library" ] || return 0
	printf 'LIBRARY bcryptprimitives\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$out/random.def"
	x86_64-w64-mingw32-ld -shared -e 0 -o "$library" "$out/random.def"
}

# write_overlay keeps the standard library from two calls that Wine 8 lacks: an option of UDP sockets, and the
# deletion of files with POSIX semantics.
write_overlay() {
	local sockets files
	sockets=$(overlay_entry net/fd_windows.go 's/windows\.SIO_UDP_NETRESET/syscall.SIO_UDP_CONNRESET/') || return
	files=$(overlay_entry internal/syscall/windows/at_windows.go 's/^var TestDeleteatFallback bool$/& = true/') || return
	echo "{\"Replace\": {$sockets, $files}}" >"$out/overlay.json"
}

# overlay_entry FILE SCRIPT edits a copy of a file of the standard library with sed, and prints both paths.
overlay_entry() {
	local original copy=$out/${1##*/}
	original=$(go env GOROOT)/src/$1
	sed "$2" "$original" >"$copy" || return
	if cmp -s "$original" "$copy"; then
		echo "$2 does not match $original" >&2
		return 1
	fi
	echo "\"$original\": \"$copy\""
}

# build_for_windows builds both programs, and the script $out/windows/kvctl that runs kvctl.exe.
build_for_windows() {
	GOOS=windows GOGC=$compiler_gc go build -overlay "$out/overlay.json" -buildvcs=false -o "$out/windows/" ./cmd/... || return
	cat >"$out/windows/kvctl" <<-EOF
		#!/bin/sh
		export WINEPREFIX='$WINEPREFIX' WINEDEBUG=-all LC_ALL=C.UTF-8
		# Under Wine, the nodes of a cluster inherit standard error, and would keep a pipe open.
		errors=\$(mktemp -p '$out')
		wine '$out/windows/kvctl.exe' "\$@" 2>"\$errors"
		status=\$?
		# Wine may add a message of its own while the process exits.
		grep -av '^wine client error:' "\$errors" >&2
		exit \$status
	EOF
	chmod +x "$out/windows/kvctl"
}

# windows_kvctl ARGS… runs kvctl.exe in a folder with a space and a non-ASCII letter in its name.
windows_kvctl() (
	mkdir -p "$WINEPREFIX/drive_c/Zoë Smith" && cd "$_" && KV_HOME='C:\Zoë Smith\home' "$out/windows/kvctl" "$@" </dev/null
)

# windows_scripts PATTERN runs tests of tests/system with kvctl.exe.
windows_scripts() { KV_TEST_KVCTL=$out/windows/kvctl run_tests ./tests/system -run "$1"; }

# windows_tests ARGS… is run_tests for Windows. It also collects the tests that skip themselves.
windows_tests() {
	local status=0 gaps
	gaps=$(IFS='|' && echo "${!wine_gaps[*]}")
	GOOS=windows LC_ALL=C.UTF-8 run_tests -exec 'env -u GOGC wine' -overlay "$out/overlay.json" -skip "^($gaps)\$" "$@" || status=$?
	awk '
		/^=== (RUN|CONT|NAME)/ { test = $3; next }
		/^ +[a-z0-9_]+\.go:[0-9]+: / { sub(/^ +[^ ]+ /, ""); said[test] = $0 }
		$2 == "SKIP:" && said[$3] !~ /KV_TEST_(LONG|LARGE)/ { print $3 ": " said[$3] }
	' "$out/test.log" >>"$out/skipped"
	return "$status"
}

# list_skipped prints the tests of the root module that do not run on Windows, each with its reason. A file that is
# not built for Windows gives its reason in a comment that begins with "Not on Windows:".
list_skipped() {
	local file reason test template='{{range .TestGoFiles}}{{$.Dir}}/{{.}} {{end}}{{range .XTestGoFiles}}{{$.Dir}}/{{.}} {{end}}'
	for file in $(comm -23 <(go list -f "$template" ./... | xargs -n1 | sort) <(GOOS=windows go list -f "$template" ./... | xargs -n1 | sort)); do
		reason=$(sed -n 's,^// Not on Windows: ,,p' "$file")
		sed -nE 's/^func (Test\w+)\(t .*/\1/p' "$file" | while read -r test; do
			echo "$test: ${reason:-${file#"$PWD"/} is not built for Windows}"
		done
	done >>"$out/skipped"
	for test in "${!wine_gaps[@]}"; do
		echo "$test: ${wine_gaps[$test]}"
	done >>"$out/skipped"
	sort -u "$out/skipped"
}
