// Package reporttest provides histories and their verdicts for the tests of reports, with and without a browser.
package reporttest

import (
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Check reads and checks a history. If the text is no history, the report says why.
func Check(text string) (*history.History, check.Report) {
	h, err := history.Read(strings.NewReader(text))
	if err != nil {
		return h, check.Reject(err)
	}
	return h, check.Run(h, check.Options{Floor: new(int)})
}

// Eventful returns a history of nine seconds, so that a bucket of a plot is 100 ms. A partition
// lasts from 3 s to 6 s. One read begins during a put and returns the old value. During the
// partition, three of four strong reads fail. One of two eventual reads is behind, by 990 ms.
func Eventful() string {
	var text strings.Builder
	id := 0
	call := func(from, to int, asked, told string) {
		id++
		fmt.Fprintf(&text, `{"seq":%d,"t_ns":%d000000,"type":"invoke","op_id":%d,"process":%d,%s}`+"\n", 10*from+id, from, id, id, asked)
		fmt.Fprintf(&text, `{"seq":%d,"t_ns":%d000000,"type":"complete","op_id":%d,%s}`+"\n", 10*to+id, to, id, told)
	}
	const (
		x = `"keyspace":"ks","mode":"cp","key":"x","node":"n1"`
		y = `"keyspace":"cart","mode":"ap","conflict":"lww","key":"y","node":"n2"`
	)
	call(1000, 1010, x+`,"op":"put","value":"v1"`, `"outcome":"ok"`)
	call(2000, 2100, x+`,"op":"put","value":"v2"`, `"outcome":"ok"`)
	call(2050, 2060, x+`,"op":"get","level":"strong"`, `"outcome":"ok","found":true,"value":"v1"`)
	for range 3 {
		call(4500, 4510, x+`,"op":"get","level":"strong"`, `"outcome":"fail","code":"Unavailable"`)
	}
	call(4500, 4510, x+`,"op":"get","level":"strong"`, `"outcome":"ok","found":true,"value":"v2"`)
	call(6500, 6510, x+`,"op":"get","level":"strong"`, `"outcome":"ok","found":true,"value":"v2"`)
	call(7000, 7010, y+`,"op":"put","value":"a"`, `"outcome":"ok"`)
	call(7500, 7510, y+`,"op":"put","value":"b"`, `"outcome":"ok"`)
	call(8000, 8010, y+`,"op":"get","level":"eventual"`, `"outcome":"ok","found":true,"value":"b"`)
	call(8500, 8510, y+`,"op":"get","level":"eventual"`, `"outcome":"ok","found":true,"value":"a"`)
	call(8990, 9000, y+`,"op":"get","level":"bounded:2s"`, `"outcome":"ok","found":true,"value":"b"`)
	for phase, at := range map[string]int{"begin": 3000, "end": 6000} {
		fmt.Fprintf(&text, `{"seq":%d,"t_ns":%d000000,"type":"fault","fault":"partition","phase":%q,"detail":"n1|n2,n3"}`+"\n", 10*at, at, phase)
	}
	return text.String()
}
