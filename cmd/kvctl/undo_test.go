package main

import "testing"

func TestPrefixIsCopiedBackFromABackup(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	run := func(stdin, line string) string {
		t.Helper()
		stdout, _ := piped(t, c, 0, stdin, line)
		return stdout
	}
	for _, k := range []string{"cp", "ap"} {
		run("", "keyspace create "+k+" --groups 2 --mode "+k)
		for _, key := range []string{"a", "eu/1", "eu0", "{t}1"} {
			run("", "put "+k+"/"+key+" old")
		}
		file := run("", "backup save -")
		run("", "delete "+k+"/eu/1")
		for _, key := range []string{"a", "eu/2", "eu0", "{t}1"} {
			run("", "put "+k+"/"+key+" new")
		}
		run(file, "backup restore - --keyspace "+k+" --as "+k+"-old")
		for _, prefix := range []string{"eu/", "{t}"} {
			run(run("", "export "+k+"-old --prefix "+prefix), "import "+k+" -")
		}
		if got := run("", "scan "+k); got != "a\tnew\neu/1\told\neu/2\tnew\neu0\tnew\n{t}1\told\n" {
			t.Errorf("%s holds\n%s", k, got)
		}
	}
	piped(t, c, 2, "", "export cp-old --prefix=")
}
