package lua

import (
	"math"
	"strconv"
	"strings"
)

const radiansPerDegree = math.Pi / 180

func mathLibrary() *Table {
	functions := Functions{
		"frexp": mathFrexp, "modf": mathModf, "random": mathRandom, "randomseed": mathRandomSeed,
		"ldexp": func(l *State) int { return l.Push(math.Ldexp(l.numberArg(1), l.IntArg(2))) },
		"max":   selecting(func(n, best float64) bool { return n > best }),
		"min":   selecting(func(n, best float64) bool { return n < best }),
	}
	for name, f := range map[string]func(float64) float64{
		"abs": math.Abs, "ceil": math.Ceil, "floor": math.Floor, "sqrt": math.Sqrt,
		"exp": math.Exp, "log": math.Log, "log10": log10,
		"sin": math.Sin, "cos": math.Cos, "tan": math.Tan, "asin": math.Asin, "acos": math.Acos, "atan": math.Atan,
		"sinh": math.Sinh, "cosh": math.Cosh, "tanh": math.Tanh,
		"deg": func(n float64) float64 { return n / radiansPerDegree },
		"rad": func(n float64) float64 { return n * radiansPerDegree },
	} {
		functions[name] = func(l *State) int { return l.Push(f(l.numberArg(1))) }
	}
	for name, f := range map[string]func(a, b float64) float64{"atan2": math.Atan2, "fmod": math.Mod, "pow": power} {
		functions[name] = func(l *State) int { return l.Push(f(l.numberArg(1), l.numberArg(2))) }
	}
	t := NewLibrary(functions)
	t.Define("huge", math.Inf(1))
	t.Define("pi", math.Pi)
	return t
}

// selecting returns a function that returns the best of its arguments.
func selecting(better func(n, best float64) bool) Native {
	return func(l *State) int {
		best := l.numberArg(1)
		for i := 2; i <= l.args; i++ {
			l.Step()
			if n := l.numberArg(i); better(n, best) {
				best = n
			}
		}
		return l.Push(best)
	}
}

// log10 is exact for powers of ten. math.Log10(1000) is less than 3.
func log10(n float64) float64 {
	log := math.Log10(n)
	if strings.HasPrefix(strconv.FormatFloat(n, 'e', -1, 64), "1e") {
		return math.Round(log)
	}
	return log
}

// power rounds only once, as pow of C does. With math.Pow, 64^1.5 is less than 512.
func power(base, exponent float64) float64 {
	estimate := math.Pow(base, exponent)
	if !fitsDoubleDouble(base) || !fitsDoubleDouble(estimate) || !(math.Abs(exponent) < 1<<32) {
		return estimate
	}
	factor, product := doubleDouble{high: base}, doubleDouble{high: 1}
	if exponent < 0 {
		factor = doubleDouble{1 / base, math.FMA(-1/base, base, 1) / base}
	}
	// Each bit of the exponent stands for a repeated square or a repeated square root of the factor.
	whole, fraction := math.Modf(math.Abs(exponent))
	for square, n := factor, int64(whole); n > 0; square, n = square.times(square), n/2 {
		if n%2 == 1 {
			product = product.times(square)
		}
	}
	for root := factor; fraction > 0; {
		root, fraction = root.sqrt(), 2*fraction
		if fraction >= 1 {
			product, fraction = product.times(root), fraction-1
		}
	}
	return product.high
}

// doubleDouble is a number with about 106 bits: the nearest float64, and the remainder.
type doubleDouble struct{ high, low float64 }

// fitsDoubleDouble reports whether n and 1/n are finite, and so large that their remainders do not underflow.
func fitsDoubleDouble(n float64) bool { return math.Abs(n) > 1e-290 && math.Abs(n) < 1e290 }

func exactSum(large, small float64) doubleDouble {
	sum := large + small
	return doubleDouble{sum, small - (sum - large)}
}

func (a doubleDouble) times(b doubleDouble) doubleDouble {
	rounded := float64(a.high * b.high) // the conversion prevents a fused multiply-add
	return exactSum(rounded, math.FMA(a.high, b.high, -rounded)+a.high*b.low+a.low*b.high)
}

// sqrt improves math.Sqrt by one step of Newton's method.
func (a doubleDouble) sqrt() doubleDouble {
	root := math.Sqrt(a.high)
	return exactSum(root, (math.FMA(-root, root, a.high)+a.low)/(2*root))
}

func mathFrexp(l *State) int {
	fraction, exponent := math.Frexp(l.numberArg(1))
	return l.Push(fraction, float64(exponent))
}

func mathModf(l *State) int {
	whole, fraction := math.Modf(l.numberArg(1))
	if math.IsInf(whole, 0) {
		fraction = math.Copysign(0, whole)
	}
	return l.Push(whole, fraction)
}

// mathRandomSeed is srand48 of POSIX.
func mathRandomSeed(l *State) int {
	l.random = uint64(l.IntArg(1))<<16 | 0x330e
	return 0
}

// mathRandom uses lrand48 of POSIX, so that a seed gives the same numbers as in Redis.
func mathRandom(l *State) int {
	l.random = (l.random*0x5deece66d + 0xb) % (1 << 48)
	r := float64((l.random>>17)%math.MaxInt32) / math.MaxInt32
	var low, high int
	switch l.args {
	case 0:
		return l.Push(r)
	case 1:
		low, high = 1, l.IntArg(1)
	case 2:
		low, high = l.IntArg(1), l.IntArg(2)
	default:
		l.RaiseError("wrong number of arguments")
	}
	if low > high {
		l.ArgError(l.args, "interval is empty")
	}
	return l.Push(float64(low) + math.Floor(r*float64(high-low+1)))
}
