package challenge

import (
	"regexp"
	"slices"
	"strings"
)

// maxHeading is the number of rows at the top of a roster that can be titles and headers.
const maxHeading = 10

var (
	// headerWords name a column of students.
	headerWords = strings.Fields(foldCase(`name names firstname lastname fullname surname student students studentid
		username userid netid login email mail id number
		vorname nachname matrikel matrikelnummer matrikelnr nummer nom prénom numéro étudiant matricule
		nombre apellido apellidos número matrícula alumno nome cognome matricola aluno naam voornaam achternaam
		studentnummer navn namn nimi imię nazwisko numer jméno příjmení soyad soyadı numara öğrenci
		имя фамилия фио номер прізвище όνομα επώνυμο ονοματεπώνυμο שם الاسم नाम 姓名 学号 學號 氏名 名前 学籍番号 이름 성명 학번`))
	// headerQualifiers occur in headers beside those words. Alone they may be the name of a person.
	headerQualifiers = strings.Fields("first last full given family middle user sis e address no nr matr roll of de")

	// personalCell matches a number or an email address.
	personalCell = regexp.MustCompile(`^\s*\d{3,}\s*$|\S@\S`)
)

// countHeadings returns the number of titles and headers at the top of a roster. The columns name the students.
func countHeadings(entries []*entry, columns []int) (n int) {
	for i, e := range entries[:min(len(entries), maxHeading)] {
		if len(e.files) > 0 {
			break
		}
		// Canvas puts a row with the maximum scores below the header.
		if e.isHeader(columns) && onlyTitlesAbove(entries, i, n) || studentID(e.Cells[0]) == "points possible" {
			n = i + 1
		}
	}
	return n
}

// isHeader reports whether a row consists of the names of columns. Only its words decide, because a student's row
// can differ from the others in any way. A row that is in doubt is a student: a teacher notices a needless row
// sooner than an absent one.
func (e *entry) isHeader(columns []int) bool {
	if slices.ContainsFunc(e.Cells, personalCell.MatchString) {
		return false
	}
	named := 0
	for _, cell := range e.Cells {
		if isHeaderText(cell) && strings.Contains(foldCase(cell), "name") {
			return true
		}
		if isHeaderText(cell) || slices.Contains(headerQualifiers, compact(cell)) {
			named++
		}
	}
	return named > 2 || isHeaderText(e.text(columns)) || isHeaderText(strings.Join(e.Cells, " "))
}

// isHeaderText reports whether a text has a header word, and otherwise only qualifiers.
func isHeaderText(text string) bool {
	words := slices.DeleteFunc(wordsOf(foldCase(text)), func(word string) bool { return slices.Contains(headerQualifiers, word) })
	return len(words) > 0 && !slices.ContainsFunc(words, func(word string) bool { return !slices.Contains(headerWords, word) })
}

// onlyTitlesAbove reports whether the rows above entries[i] can be titles. The first n rows are known to be no
// students. A title is narrower than a header. In a list with one column, a blank line follows the titles.
func onlyTitlesAbove(entries []*entry, i, n int) bool {
	e := entries[i]
	if len(e.Cells) == 1 && i > n && entries[i-1].Line+1 == e.Line {
		return false
	}
	return !slices.ContainsFunc(entries[:i], func(above *entry) bool { return len(above.Cells) >= max(2, len(e.Cells)) })
}
