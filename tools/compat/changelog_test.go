package main

import (
	"strings"
	"testing"
)

func TestOnlyOneUnreleasedActionNamesADifference(t *testing.T) {
	actions := parseActions(strings.ReplaceAll(`# Changelog

## Unreleased

### Needs action

- Names have left the API.
  - From 'store': 'Status' and
    'Query.Batch'.
  - Replace 'client.Dial' by 'Open', also in 'kvctl get
    orders/42'.

### Fixed

- 'store': 'Fixed'

## 0.9.0 - 2027-01-09

### Needs action

- 'store': 'Released'
`, "'", "`"))
	for names, want := range map[string]bool{
		"store,Status": true, "store,Query.Batch": true, "client,Dial": true, "kvctl get orders/42": true,
		"client,Status": false, "store,Open": false, "store,Query": false, "kvctl get": false,
		"store,Fixed": false, "store,Released": false,
	} {
		if unnamed := actions.unnamed([]difference{{names: strings.Split(names, ",")}}); (len(unnamed) == 0) != want {
			t.Errorf("%s is named: got %v, want %v", names, !want, want)
		}
	}
	if len(actions.unnamed([]difference{{message: "has no names"}})) == 0 {
		t.Error("a difference without names has passed")
	}
}

func TestActionsOfAReleaseDoNotCount(t *testing.T) {
	actions := parseActions("# Changelog\n\n## Unreleased\n\n## 0.9.0 - 2027-01-09\n\n### Needs action\n\n- `store.Status`\n")
	if len(actions.unnamed([]difference{{names: []string{"store", "Status"}}})) == 0 {
		t.Error("the difference has passed")
	}
}
