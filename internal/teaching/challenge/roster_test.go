package challenge

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

// withRoster returns the report for files with some names. Slashes separate the rows of the roster, and
// semicolons their cells.
func withRoster(t *testing.T, roster string, names ...string) *Report {
	t.Helper()
	var rows []RosterRow
	for i, row := range strings.Split(roster, "/") {
		if row != "" {
			rows = append(rows, RosterRow{i + 1, strings.Split(row, ";")})
		}
	}
	report := &Report{Challenges: []string{"c"}}
	for _, name := range names {
		report.Students = append(report.Students, &Student{Name: name, ID: studentID(name), Rows: []*Row{{Challenge: "c", Status: Solved}}})
	}
	if err := report.applyRoster(rows); err != nil {
		t.Fatal(err)
	}
	report.addTotals()
	return report
}

func TestNameMatchesWholeCellsOfOneRow(t *testing.T) {
	const roster = "Last;First;No./Lovelace;Ada;01001/Lee;Mary Ann;1002/Müller;Zoë;1003.0/Kim;Sam;1,004/Kim;Sam;1005/Li Wei/Wei Li/1008 Alan Turing"
	for name, line := range map[string]string{
		"1001": "2", "001001": "2", "ada lovelace": "2", "Lovelace, Ada": "2", "Ada 1001": "2", "１００１": "2",
		"Mary-Ann Lee": "3", "Zoe\u0308 Mu\u0308ller": "4", "1003": "4", "1004": "5", "Sam Kim 1005": "6",
		"Li Wei": "7", "Wei Li": "8", "1008": "9", "Alan Turing": "9",
	} {
		if s := withRoster(t, roster, name).Students[0]; s.ID != "\n"+line || s.RosterProblem != "" {
			t.Errorf("%s: got %+v, want line %s", name, *s, line)
		}
	}
	for name, problem := range map[string]string{
		"1010": "not on", "100": "not on", "Ada 1002": "not on", "Ann Lee": "not on", "Zoe Muller": "not on", "?": "not on",
		"Sam Kim": "2 rows of the roster, such as lines 5 and 6",
	} {
		if s := withRoster(t, roster, name).Students[0]; s.Roster != "" || !strings.Contains(s.RosterProblem, problem) || *s.Total != 1 {
			t.Errorf("%s: got %+v, want %s", name, *s, problem)
		}
	}
}

func TestOnlyStudentsAreMissing(t *testing.T) {
	for _, c := range []struct{ roster, name, missing string }{
		{"1001/1002/1003", "1002", "1001, 1003"},
		{"1001/1002/1001", "9", "1001, 1002"},
		{"Matrikel/1001/1002", "1002", "1001"},
		{"Class of 2026//Matrikel/1001/1002", "1002", "1001"},
		{"# week 3/1001/1002", "1002", "1001"},
		{"1001/guest/1003/1004", "1004", "1001, guest, 1003"},
		{"Ada/Bob", "Bob", "Ada"},
		{"Full name/Ada/Bob", "Bob", "Ada"},
		{"Ada/Bob;1002/Eve;1003", "Bob", "Ada, Eve"},
		{"Student;Ada/Student;Bob", "Bob", "Ada"},
		{"Imię;Numer/Ada;1001/Bob;1002", "Bob", "Ada"},
		{"Course 12/Name;Number/Ada;1001/Guest/Bob;1002/Name;Number", "1002", "1001, Guest"},
		{"Group;Number/A;1001/A;1002", "9", "1001, 1002"},
		{"First name;Last name;ID number/Ada;Lovelace;1001/Bob;Kahn;1002", "Bob Kahn", "Ada Lovelace"},
		{"Student;ID;SIS User ID;Quiz (7)/;;;Manual Posting/Points Possible;;;10/Lovelace, Ada;1;1001/Kahn, Bob;2;1002", "1002", "1001"},
	} {
		var missing []string
		for _, s := range withRoster(t, c.roster, c.name).Students[1:] {
			if missing = append(missing, s.Name); s.Count(Missing) != 1 || *s.Total != 0 {
				t.Errorf("%s: %+v", c.roster, *s)
			}
		}
		if got := strings.Join(missing, ", "); got != c.missing {
			t.Errorf("%s: got %s, want %s", c.roster, got, c.missing)
		}
	}
}

func TestFilesOfOneRowHaveOneTotal(t *testing.T) {
	var totals []int
	for _, s := range withRoster(t, "Ada;1001/Bob;1002", "1001", "1002", "Ada").Students {
		if totals = append(totals, *cmp.Or(s.Total, new(-1))); s.Name == "Ada" && s.Roster != "1001" {
			t.Errorf("Ada is %q, although most students have typed their number", s.Roster)
		}
	}
	if !slices.Equal(totals, []int{1, 1, -1}) {
		t.Errorf("totals %v", totals)
	}
}

func TestRosterLosesNoStudent(t *testing.T) {
	for _, c := range []struct{ first, others string }{
		{"Mira Holt;mholt", "Jon;jvale2/Tess;tarden7/Omar;ofinch3"},
		{"Mira Holt;pending", "Jon;1001/Tess;1002"},
		{"Mira Holt/Kim Nome;knome", "Jon;jvale2"},
		{"Nome;1000", "Jon;1001"},
		{"guest", "1001/1002/1003"},
		{"000", "1001/1002"},
		{"Sam Kim/Sam Kim", "Jon"},
	} {
		roster := c.first + "/" + c.others
		for _, name := range strings.FieldsFunc(c.others, func(r rune) bool { return r == ';' || r == '/' }) {
			if got, want := len(withRoster(t, roster, name).Students), strings.Count(roster, "/")+1; got != want {
				t.Errorf("%s with a file of %s: %d students, want %d", roster, name, got, want)
			}
		}
	}
}

func TestMatchingIgnoresCaseAndPunctuation(t *testing.T) {
	for _, pair := range [][2]string{
		{"Νίκος Παππάς", "ΝΙΚΟΣ ΠΑΠΠΑΣ"}, {"Jan Weiß", "WEISS;JAN"}, {"Işık İnce", "IŞIK İNCE"}, {"Анна-Мария", "АННАМАРИЯ"},
		{"O'Neil, Anna", "Anna ONeil"}, {"Oʼneil", "O'Neil"}, {"O´Neil", "ONeil"}, {"J.R. Ewing", "Ewing;JR"},
		{"山田・太郎", "山田太郎"}, {"李;明", "李明"}, {"ג׳ורג׳", "גורג"}, {"s-2023-04", "S202304"},
	} {
		for i, row := range pair {
			if s := withRoster(t, "Bob/"+row, pair[1-i]).Students[0]; s.ID != "\n2" {
				t.Errorf("%s %s %s", s.Name, s.RosterProblem, row)
			}
		}
	}
	for name, id := range map[string]string{"Weiß": "\n1", "Weiss": "\n2", "1234": "1234", "7856": "7856"} {
		if s := withRoster(t, "Weiß/Weiss/12;34/56-78", name).Students[0]; s.ID != id {
			t.Errorf("%s is taken for %q", name, s.Roster)
		}
	}
}

func TestEveryLetterMatchesItsOtherCase(t *testing.T) {
	for r := range rune(unicode.MaxRune) {
		if other := unicode.SimpleFold(r); other != r && compact(string(r)) != compact(string(other)) {
			t.Errorf("%c differs from %c", r, other)
		}
	}
}

func TestStudentNumbersStayText(t *testing.T) {
	line := csvLines(t, withRoster(t, "0012345", "12345"))[1]
	if got, want := []string{line[1], line[7], line[8]}, []string{"12345", "0012345", "'0012345"}; !slices.Equal(got, want) {
		t.Errorf("student, roster and student_text are %q, want %q", got, want)
	}
}
