//! Reading rosters, and finding submitters in them.

use grader::sources::download::{Download, Platform, Submitter};
use grader::sources::roster::Roster;

use crate::classes::stub::{Term, handin};

/// Parses `text` as a CSV roster, and returns the string `name|id|login|email` for each student.
fn read(text: impl AsRef<[u8]>) -> Vec<String> {
    let students = Roster::parse(text.as_ref()).unwrap().students;
    students.into_iter().map(|s| [s.name, s.id, s.login, s.email].join("|")).collect()
}

#[test]
fn spreadsheet_dialects_give_the_same_students() {
    let plain = "Name,ID\n\"Šik, Zoë\",007\nBo Li,8\n";
    let utf16 = format!("\u{feff}{}", plain.replace(",I", "\tI").replace("\",", "\"\t").replace("i,", "i\t"));
    for bytes in [
        plain.as_bytes().to_vec(),
        "\u{feff}sep=;\r\nStudents;\r\n;\r\n Name ; ID \r\nŠik, Zoë;=\"007\"\r\n\r\nBo  Li;8.0\r\n".into(),
        "ID, Name\r007, \"Šik, Zoë\"\r8, Bo Li\rTotal,2\r```".into(),
        utf16.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ] {
        assert_eq!(read(&bytes), ["Šik, Zoë|007||", "Bo Li|8||"]);
    }
}

#[test]
fn roster_exports_of_each_platform_are_parsed() {
    let canvas = "Student,ID,SIS User ID,SIS Login ID,Section,Lab (7)\n,,,,,Manual Posting\n\
                  \x20   Points Possible,,,,,9\n\
                  \"Li, Bo\",11,s1,bo,A,\n\"Student, Test\",12,,f00,A,\n";
    assert_eq!(read(canvas), ["Li, Bo|s1|bo|"]);
    assert_eq!(read("First name,Surname,ID number,Email address\nBo,Li,1,b@x"), ["Bo Li|1||b@x"]);
    assert_eq!(read("Last Name,First Name,Username,Student ID\nLi,Bo,bo,1"), ["Bo Li|1|bo|"]);
    assert_eq!(read("identifier,github_username,github_id,name\nb@x,bo-gh,5,Bo"), ["Bo|||b@x"]);
    assert_eq!(
        Roster::parse(b"Identifier,Full name\nParticipant 12,Bo Li").unwrap().students[0].moodle_id,
        "12"
    );
}

#[test]
fn columns_in_other_languages_are_recognized_by_their_values() {
    let russian = "Идентификатор;Полное имя;Адрес электронной почты;Статус\nУчастник 11;Анна Иванова;a@x.ru;Нет ответа\n\
                   Участник 12;Борис Петров;b@x.ru;Нет ответа\n";
    let polish = "Lista studentów\nImię,Nazwisko,Numer albumu\nŁukasz,Wąsik,400123\nMałgorzata,Żółć,400124\n";
    let chinese = "姓名,学号,电子邮件\n王小明,20260001,w@x.cn\n李华,20260002,l@x.cn\n";
    for (text, expected) in [
        (russian, ["Анна Иванова|||a@x.ru", "Борис Петров|||b@x.ru"]),
        (polish, ["Łukasz Wąsik|400123||", "Małgorzata Żółć|400124||"]),
        (chinese, ["王小明|20260001||w@x.cn", "李华|20260002||l@x.cn"]),
    ] {
        assert_eq!(read(text), expected);
    }
    assert_eq!(Roster::parse(russian.as_bytes()).unwrap().students[1].moodle_id, "12");
    assert_eq!(read("ID,Name\ns1001,Bo Li\ns1002,Cy Wu"), ["Bo Li|s1001||", "Cy Wu|s1002||"]);
}

#[test]
fn another_encoding_is_an_error_that_names_the_line() {
    let utf16_without_mark = Vec::from_iter("name\nBo".encode_utf16().flat_map(u16::to_le_bytes));
    for (bytes, line) in
        [(&b"name\nZo\xc3\xab\nJos\xe9\n"[..], 3), (b"name\rZo\xeb\rBo\r", 2), (&utf16_without_mark, 1)]
    {
        let error = Roster::parse(bytes).unwrap_err().to_string();
        assert_eq!(error, format!("line {line} is not UTF-8: save the file as CSV UTF-8"));
    }
    // To skip this worksheet would lose its times and extensions.
    let term = Term::new("");
    term.put("class/zoe.zip", handin(100))
        .put("class/Grades.csv", b"Full name,Last modified (submission)\nZo\xeb,-");
    let error = format!("{:#}", Download::open(&term.path("class"), &[]).err().unwrap());
    assert!(error.starts_with("cannot read Grades.csv: line 2 is not UTF-8"), "{error}");
}

#[test]
fn roster_errors_name_the_line() {
    for (text, expected) in [
        ("name,id\nA,1\n\nB,01\n", "line 4: B has the same id, login, account or email address as line 2"),
        ("name,id\nLi, Bo,1\n", "line 2: the row has more cells"),
        ("name,id\nA,1.2E+11\n", "line 2: the spreadsheet has rounded"),
        ("name,id\n\"A,1\nB,2\n", "line 2: a cell continues"),
        ("name,partner\nA,Z\n", "line 2: the partner `Z` is not in the roster"),
        ("name,partner\na,b;c;d\nb,\nc,\nd,e;f;g\ne,\nf,\ng,\n", "line 5: 7 students would share"),
        ("Ann Ames,ann@x.edu\nBo Li,bo@x.edu\n", "there is no header"),
        ("name,id\n", "lists no students"),
    ] {
        let error = format!("{:#}", Roster::parse(text.as_bytes()).unwrap_err());
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn submitters_are_found_by_id_login_email_and_name() {
    let text = "name,id,login,email,github\n\"Núñez, José\",007,jn,jose@x.edu,j-gh\nAl Kim,8,,,\nAl Kim,9,,,";
    let roster = Roster::parse(text.as_bytes()).unwrap();
    for label in ["7", "JN", "jose@x.edu", "jose", "Jose_Nunez (2)", "lab-2-j-gh"] {
        let submitter = Submitter { label: label.into(), ..Submitter::default() };
        assert_eq!(roster.find(Platform::Plain, &submitter).students, [0], "{label}");
    }
    let find = |platform, name: &str, id: &str| {
        roster
            .find(platform, &Submitter { name: name.into(), id: id.into(), ..Submitter::default() })
            .students
    };
    assert_eq!(find(Platform::Canvas, "nunezjose", "500"), [0]);
    assert_eq!(find(Platform::Moodle, "Group A-José Núñez", "8"), [0]);
    assert_eq!(find(Platform::Moodle, "Al Kim", "500"), [1, 2]);
    assert_eq!(find(Platform::Canvas, "kimal", "9"), [2]);
    assert!(find(Platform::Moodle, "Another Person", "8").is_empty());
}

#[test]
fn grade_column_is_not_mistaken_for_the_partner_column() {
    for (title, cell, partners) in [
        ("Partner Evaluation (4711)", "2.00", 0),
        ("Partner Evaluation", "complete", 0),
        ("Partner (7)", "2", 0),
        ("Partners Current Score", "9.5", 0),
        ("Partner 1 ID", "2", 1),
        ("Partner (if any)", "Bo Li", 1),
    ] {
        let roster = Roster::parse(format!("name,id,{title}\nAnn Ames,1,{cell}\nBo Li,2,").as_bytes());
        assert_eq!(roster.expect(title).students[0].partners.len(), partners, "{title}");
    }
}

#[test]
fn a_column_of_accounts_is_read_as_people_fill_it_in() {
    for title in ["github", "GitHub account", "GitLab username"] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("name,login,{title}\nJane Doe,jdoe,@jane-d")).unwrap();
        let student = grader::sources::roster::Roster::read(file.path()).unwrap().students.remove(0);
        assert_eq!([student.login, student.github], ["jdoe", "jane-d"], "{title}");
    }
}
