# quick before every commit, check before every push, soak before a release.

GO   ?= go
LINT := $(GO) tool -modfile=tools/go.mod golangci-lint
BUF  := $(GO) tool -modfile=tools/go.mod buf

.PHONY: help build dist site test integration quick check soak soak-parts format generate generated lint tidy

help: ## the targets
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 13

# build and test set no compiler flags, so they share the build cache with plain go commands.
build: ## both programs, in bin/
	$(GO) build -o bin/ ./cmd/...

dist: ## the archives and packages of a release for every system, in dist/
	$(GO) -C tools run ./dist

test: ## the first tier of tests: those that need nothing but Go
	$(GO) test -vet=off ./...

# The cache of go test does not see changes of files outside a module, such as docs/ and web/src.
integration: ## both tiers: also the large tests, and those with processes, a browser and other programs
	KV_TEST_LARGE=1 $(GO) test -timeout 40m ./...
	KV_TEST_LARGE=1 $(GO) -C tests test -timeout 40m -count=1 ./...

quick: format ## format, vet, and the tests of what changed since HEAD
	@for module in . tests; do \
		changed=$$(.ci/changed $$module) || exit 1; \
		echo "$${changed:-no package of module $$module changed}"; \
		[ -z "$$changed" ] || { $(GO) -C $$module vet $$changed && $(GO) -C $$module test -count=1 $$changed; } || exit 1; \
	done

check: generated ## all that must hold before a push
	.ci/run

soak: ## the long checks; PART="NAME…" runs only these parts
	.ci/soak $(PART)

soak-parts: ## the parts of the soak
	@.ci/soak --list

format: ## fail if a file is not formatted
	@unformatted=$$(gofmt -l .); if [ -n "$$unformatted" ]; then echo "gofmt -w $$unformatted"; exit 1; fi

tidy: ## go.mod of every module
	for module in . tests bench tools; do $(GO) -C $$module mod tidy || exit 1; done

site: ## the lessons, the manual and a cluster in the browser as a static site, in site/; takes HOMEWORK=FILE and LESSONS="FILE…"
	$(GO) -C tests test ./site -run '^TestSite$$' -v -count=1 -timeout 30m -out $(CURDIR)/site \
		-homework "$(HOMEWORK)" -lessons "$(LESSONS)"

lint: ## golangci-lint
	$(LINT) run ./...
	cd tests && $(GO) tool -modfile=../tools/go.mod golangci-lint run ./...

generate: ## the code that is generated from proto/, web/dist, the switches of planted bugs, and pages of docs
	$(BUF) generate
	$(GO) generate ./internal/testing/mutant ./web ./cmd/kvctl ./internal/server/nodeflags ./internal/teaching/codetour

# The generated code may differ from HEAD, when proto/ does; it may not differ from
# what proto/ says now.
generated: ## fail if generated code is not what proto/ says
	@before=$$(cat internal/protocol/kvpb/*.pb.go internal/protocol/logpb/*.pb.go | cksum); \
	$(BUF) generate && \
	if [ "$$before" != "$$(cat internal/protocol/kvpb/*.pb.go internal/protocol/logpb/*.pb.go | cksum)" ]; then \
		echo "the generated code was not what proto/ says; it is now, look at git diff"; exit 1; fi
