// Package hint translates the Try of a store.Error between the terms of kvctl and those of Go.
//
// Nodes of all releases send hints in the terms of kvctl. The Go client translates them with ForGo.
// Programs that show errors of the client to somebody else restore them with ForKvctl. Commands for
// operators, which have no equivalent in Go, are the same in both.
package hint

import (
	"regexp"
	"strings"
)

// phrases holds equivalent phrases. Of two that begin alike, the longer one comes first. A phrase
// for Go must not occur in hints with another meaning.
var phrases = []struct{ kvctl, golang string }{
	{"--level eventual", "client.At(client.Eventual)"},
	{"--level causal", "client.At(client.Causal)"},
	{"--level bounded:2s or causal", "client.Bounded or client.At(client.Causal)"},
	{"a longer --timeout", "a later deadline or a longer client.WithTimeout"},
	{"(--at NODE)", "(client.Config.At)"},
	{"--context with that of a read, or --blind", "client.WithContext with the Item.Context of a read, or client.Blind"},
	{"drop the token, or the --session file,", "call Client.GiveUp or Client.NewSession,"},
	{"KEYSPACE/KEY with at least one byte after the slash", "a key of at least one byte"},
	{"kvctl set add: put a member", "Keyspace.Add"},
	{"kvctl map put: put a field", "Keyspace.PutField"},
	{"kvctl snapshot verify FILE", "client.VerifySnapshot"},
	{"kvctl keyspace list", "Client.Keyspaces"},
	{"kvctl keyspace create ", "Client.CreateKeyspace with the Name "},
	{"kvctl keyspace delete ", "Client.DeleteKeyspace of "},
	{"--mode cp, where a minority refuses, or --mode ap,", "the mode cp, where a minority refuses, or the mode ap,"},
	{"--mode cp or --mode ap", "store.CP or store.AP as the Mode"},
	{"without those flags, or --mode ap", "no Policy, W and Durability, or the Mode store.AP"},
	{" --mode cp --groups ", ", the Mode store.CP and Groups "},
	{" --mode cp", " and the Mode store.CP"},
	{"--replicas 3", "3 replicas, for example"},
	{"--conflict with one of ", "one of the policies "},
	{"--durability with one of ", "one of the durabilities "},
	{"--conflict counter", "the Policy store.Counter"},
	{"--conflict set", "the Policy store.Set"},
	{"--conflict map", "the Policy store.Map"},
}

var forGo, forKvctl = replacers()

func replacers() (toGo, toKvctl *strings.Replacer) {
	var there, back []string
	for _, p := range phrases {
		there, back = append(there, p.kvctl, p.golang), append(back, p.golang, p.kvctl)
	}
	return strings.NewReplacer(there...), strings.NewReplacer(back...)
}

// keyspaceID matches the ID that nodes append to the name of a deleted keyspace. No command takes it.
var keyspaceID = regexp.MustCompile(` with id \d+`)

// ForGo returns the hint in the terms of the Go client.
func ForGo(try string) string {
	if try == "" {
		return ""
	}
	return forGo.Replace(keyspaceID.ReplaceAllString(try, ""))
}

// ForKvctl returns the hint in the terms of kvctl. It reverses ForGo.
func ForKvctl(try string) string {
	if try == "" {
		return ""
	}
	return forKvctl.Replace(try)
}

// separator is part of the API: kvctl of every release looks for it in the reasons of a node's status.
const separator = "; try: "

// Attach appends a hint to a text, for places that have no field for it.
func Attach(text, try string) string { return text + separator + try }

// Detach undoes Attach. The hint is "" if the text has none.
func Detach(attached string) (text, try string) {
	text, try, _ = strings.Cut(attached, separator)
	return text, try
}
