package lua

func tableLibrary() *Table {
	return NewLibrary(Functions{
		"concat": tableConcat, "insert": tableInsert, "remove": tableRemove, "sort": tableSort, "maxn": tableMaxN,
		"getn": func(l *State) int { return l.Push(float64(l.tableArg(1).length())) },
	})
}

// SetElement assigns to t[i] without metamethods.
func (l *State) SetElement(t *Table, i int, v Value) {
	if i >= 1 && i <= len(t.array) && !t.readOnly {
		t.array[i-1] = v
		return
	}
	l.RawSet(t, float64(i), v)
}

func tableConcat(l *State) int {
	separator, t := l.optionalString(2, ""), l.tableArg(1)
	var parts []Value
	for i, last := l.optionalInt(3, 1), l.optionalInt(4, t.length()); i <= last; i++ {
		v := t.Element(i)
		if !IsText(v) {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", TypeName(v), i)
		}
		parts = append(parts, v)
	}
	return l.Push(l.join(parts, separator))
}

func tableInsert(l *State) int {
	t := l.tableArg(1)
	end := t.length() + 1
	at := end
	switch l.args {
	case 2:
	case 3:
		at = l.IntArg(2)
	default:
		l.RaiseError("wrong number of arguments to 'insert'")
	}
	for i := end; i > at; i-- {
		l.SetElement(t, i, t.Element(i-1))
	}
	l.SetElement(t, at, l.Arg(l.args))
	return 0
}

func tableRemove(l *State) int {
	t := l.tableArg(1)
	last := t.length()
	at := l.optionalInt(2, last)
	if at < 1 || at > last {
		return 0
	}
	removed := t.Element(at)
	for i := at; i < last; i++ {
		l.SetElement(t, i, t.Element(i+1))
	}
	l.SetElement(t, last, nil)
	return l.Push(removed)
}

func tableMaxN(l *State) int {
	largest := 0.0
	for key := range l.tableArg(1).All() {
		l.Step()
		if n, ok := key.(float64); ok {
			largest = max(largest, n)
		}
	}
	return l.Push(largest)
}

func tableSort(l *State) int {
	s := sorter{l: l, t: l.tableArg(1), less: l.less}
	if l.Arg(2) != nil {
		f := l.functionArg(2)
		s.less = func(x, y Value) bool { return isTrue(l.callValue(f, x, y)) }
	}
	s.sort(1, s.t.length())
	return 0
}

// sorter is a quicksort with the median of three as the pivot. It compares the same pairs as Lua 5.1, so that
// equal elements end in the same order.
type sorter struct {
	l    *State
	t    *Table
	less func(x, y Value) bool
}

// sort sorts the elements from low to high. It recurses only into the smaller part.
func (s sorter) sort(low, high int) {
	for low < high {
		s.order(low, high)
		middle := (low + high) / 2
		if middle > low && !s.order(low, middle) {
			s.order(middle, high)
		}
		if high-low < 3 {
			return
		}
		if pivot := s.partition(low, middle, high); pivot-low < high-pivot {
			s.sort(low, pivot-1)
			low = pivot + 1
		} else {
			s.sort(pivot+1, high)
			high = pivot - 1
		}
	}
}

// partition moves the elements to their sides of the one at middle, and returns its new index.
func (s sorter) partition(low, middle, high int) int {
	pivot := s.t.Element(middle)
	s.l.pin(pivot)
	s.swap(middle, high-1)
	for up, down := low+1, high-2; ; up, down = up+1, down-1 {
		for ; s.less(s.t.Element(up), pivot); up++ {
			s.checkOrder(up <= high)
		}
		for ; s.less(pivot, s.t.Element(down)); down-- {
			s.checkOrder(down >= low)
		}
		if down < up {
			s.swap(high-1, up)
			s.l.unpin(1)
			return up
		}
		s.swap(up, down)
	}
}

func (s sorter) checkOrder(inRange bool) {
	if !inRange {
		s.l.RaiseError("invalid order function for sorting")
	}
}

// order swaps two elements if the second is less, and reports whether it did.
func (s sorter) order(i, j int) bool {
	reversed := s.less(s.t.Element(j), s.t.Element(i))
	if reversed {
		s.swap(i, j)
	}
	return reversed
}

func (s sorter) swap(i, j int) {
	x, y := s.t.Element(i), s.t.Element(j)
	s.l.SetElement(s.t, i, y)
	s.l.SetElement(s.t, j, x)
}
