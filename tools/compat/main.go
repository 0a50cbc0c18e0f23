// Command compat reports what a change breaks for users of dialkv: programs that import it, scripts
// that call kvctl and kvnode, and clients of its protobuf API. It compares the working tree with
// each release in the git history, or only with the newest if that word follows the name of a check.
//
//	go -C tools run ./compat api        the exported Go API
//	go -C tools run ./compat commands   commands and flags
//	go -C tools run ./compat proto      the protobuf API
//	go -C tools run ./compat routes     the HTTP routes
//	go -C tools run ./compat rows       the rows that cp replicas store for random commands
//	go -C tools run ./compat behavior   failures and latency of random workloads; -h lists its flags
//	go -C tools run ./compat cost       the instructions of a put and a get; -h lists its flags
//	go -C tools run ./compat programs 0.9.0
//	                                    print the directory with kvctl and kvnode of that release
//	go -C tools run ./compat types windows darwin
//	                                    whether the code compiles for these systems
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
)

var checks = map[string]func(ctx context.Context, root string, r release) ([]string, error){
	"api":      brokenAPI,
	"commands": brokenCommands,
	"proto":    brokenProto,
	"routes":   brokenRoutes,
	"rows":     brokenRows,
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := execute(ctx, os.Args[1:])
	stop()
	if errors.Is(err, errNoHistory) {
		fmt.Fprintln(os.Stderr, "SKIPPED:", err)
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

func execute(ctx context.Context, args []string) error {
	const root = ".." // of the module tools
	switch {
	case len(args) > 1 && args[0] == "types":
		for _, goos := range args[1:] {
			if _, err := load(ctx, root, goos, true); err != nil {
				return fmt.Errorf("the code does not compile for %s:\n%w", goos, err)
			}
		}
		return nil
	case len(args) > 0 && args[0] == "behavior":
		return compareBehavior(ctx, root, args[1:])
	case len(args) > 0 && args[0] == "cost":
		return compareCost(ctx, root, args[1:])
	case len(args) == 2 && args[0] == "programs":
		r, err := findRelease(releases, args[1])
		if err != nil {
			return err
		}
		dir, err := r.programs(ctx, root)
		if err == nil {
			fmt.Println(dir)
		}
		return err
	case len(args) == 1 && checks[args[0]] != nil:
		return compare(ctx, root, args[0], releases)
	case len(args) == 2 && checks[args[0]] != nil && args[1] == "newest":
		return compare(ctx, root, args[0], releases[len(releases)-1:])
	}
	return fmt.Errorf("%q: api|commands|proto|routes|rows [newest], behavior|cost [FLAG…], programs RELEASE, or types GOOS…", args)
}

// compare runs the named check against each of the given releases.
func compare(ctx context.Context, root, check string, with []release) error {
	var errs []error
	for _, r := range slices.Backward(with) { // a shallow clone may have only the newer ones
		broken, err := checks[check](ctx, root, r)
		if errors.Is(err, errNoHistory) && errors.Join(errs...) != nil {
			break // do not hide what was found
		}
		if err != nil {
			return errors.Join(append(errs, fmt.Errorf("release %s: %w", r, err))...)
		}
		errs = append(errs, judge(r, broken))
	}
	return errors.Join(errs...)
}

var position = regexp.MustCompile(`^(\S+\.proto):\d+:\d+:`)

// judge returns an error that lists what is broken and not accepted, or nil.
func judge(r release, broken []string) error {
	var errs []error
	for _, line := range slices.Sorted(slices.Values(broken)) {
		if _, ok := accepted[position.ReplaceAllString(line, "$1:")]; !ok {
			errs = append(errs, errors.New(line))
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("incompatible with the release %s; restore these, or add them to tools/compat/accepted.go with a reason:\n%w", r, errors.Join(errs...))
}
