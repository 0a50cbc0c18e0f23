package kvstate

import (
	"context"
	"fmt"
	"sync"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/scan"
)

const (
	// maxCounts is the number of pages that a replica keeps. A page has up to scan.CountStep keys.
	maxCounts = 128
	// minCounted is the number of keys from which a page is kept.
	minCounted = 256
	// keysPerEvent is about how many keys can be counted in the time that it takes to read an event, or
	// eventBytes of its key and value.
	keysPerEvent, eventBytes = 4, 1 << 10
)

// counts keeps the results of recent pages of counts, because counting steps over every key. The history tells which
// keys were created and deleted since, so writes do nothing for this cache. It belongs to one replica, and is safe
// for concurrent use.
type counts struct {
	storage *engine.Engine

	mu    sync.Mutex
	pages map[scan.Range]countedPage // by the range that was asked for
}

// countedPage is the number of keys at a revision, from the beginning of a range up to next.
type countedPage struct {
	n                    uint64
	next                 string // "" at the end of the range
	generation, revision uint64
}

func (c *counts) get(keys scan.Range) (countedPage, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	page, ok := c.pages[keys]
	return page, ok
}

func (c *counts) put(keys scan.Range, page countedPage) {
	if page.n < minCounted && !c.storage.ChecksCaches() { // tests have few keys
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.pages[keys]; c.pages == nil || !known && len(c.pages) == maxCounts {
		c.pages = make(map[scan.Range]countedPage)
	}
	c.pages[keys] = page
}

// count returns a page of at most step keys of a range, as scan.Count does.
func (v *View) count(ctx context.Context, keys scan.Range, step uint32) (n uint64, next string, err error) {
	page, known := v.counts.get(keys)
	if known {
		kept := page
		err = v.Read(ctx, func(r *engine.Reader) (err error) {
			page, known, err = v.updateCount(r, keys, kept)
			return err
		})
	}
	switch {
	case err != nil:
	case !known || step > 0 && page.n > uint64(step) || step == 0 && page.next != "":
		page = countedPage{generation: v.Generation, revision: v.Revision}
		page.n, page.next, err = v.countRows(ctx, keys, step)
	case v.counts.storage.ChecksCaches():
		err = v.checkCount(ctx, page.within(keys), page.n)
	}
	if err != nil {
		return 0, "", err
	}
	v.counts.put(keys, page)
	return page.n, page.next, nil
}

// within returns the part of a range that the page covers.
func (p countedPage) within(keys scan.Range) scan.Range {
	if p.next != "" {
		keys.To = p.next
	}
	return keys
}

// updateCount returns a page as of the view's revision. It returns false if the history cannot tell, or if counting
// again is faster.
func (v *View) updateCount(r *engine.Reader, keys scan.Range, page countedPage) (_ countedPage, ok bool, err error) {
	if page.generation != v.Generation || page.revision > v.Revision || page.revision+1 < v.History {
		return page, false, nil
	}
	keys = page.within(keys)
	budget := int64(max(page.n, minCounted) / keysPerEvent)
	if v.Revision-page.revision > uint64(budget) {
		return page, false, nil
	}
	for c, err := range v.ChangesOf(r, func(string) bool { return true }, page.revision+1) {
		if err != nil {
			return page, false, err
		}
		for _, e := range c.Events {
			budget -= 1 + int64((len(e.Key)+len(e.Value))/eventBytes)
			switch {
			case e.Prefix || budget < 0:
				return page, false, nil
			case e.Key < keys.From || keys.To != "" && e.Key >= keys.To:
			case e.Deleted:
				page.n--
			case e.Replaced == 0:
				page.n++
			}
		}
	}
	page.revision = v.Revision
	return page, true, nil
}

// countRows counts in the engine.
func (v *View) countRows(ctx context.Context, keys scan.Range, step uint32) (n uint64, next string, err error) {
	lo, hi := rows{keys, v, keyRecord}.bounds()
	return scan.Count(ctx, step, scan.Keys(v.Keys, lo, hi, len(v.key(keyRecord, ""))), nil)
}

// checkCount fails the engine unless a range has n keys.
func (v *View) checkCount(ctx context.Context, keys scan.Range, n uint64) error {
	stored, _, err := v.countRows(ctx, keys, 0)
	if err == nil && stored != n {
		return v.counts.storage.FailWrongCache(fmt.Sprintf("%d keys were counted from %q to %q, and there are %d", n, keys.From, keys.To, stored))
	}
	return err
}
