//! Pure: reads a Redis ACL file, or the saved output of `ACL LIST`.

/// A user's name and rules, or why a line holds none.
pub(super) type Line<'a> = Result<(&'a str, Vec<&'a str>), &'static str>;

/// The lines that are neither empty nor comments, with their numbers.
pub(super) fn parse(text: &str) -> Vec<(usize, Line<'_>)> {
    let lines = (1..).zip(text.lines().flat_map(|line| line.trim_end().split('\r')).map(str::trim));
    lines
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
        .map(|(at, line)| (at, user(line)))
        .collect()
}

/// Only the first line counts, because a value in an append-only log may look like a user.
pub(super) fn begins_with_user(text: &str) -> bool {
    parse(text).first().is_some_and(|(_, line)| line.is_ok())
}

fn user(line: &str) -> Line<'_> {
    let line = match listed(line) {
        Some(quoted) if quoted.contains('\\') => {
            return Err("it has escapes: save the list with redis-cli --raw");
        }
        quoted => quoted.unwrap_or(line),
    };
    let mut words = line.split_ascii_whitespace();
    match (words.next(), words.next()) {
        (Some(keyword), Some(name)) if keyword.eq_ignore_ascii_case("user") => Ok((name, words.collect())),
        _ => Err("expected user NAME RULE..."),
    }
}

/// The text of a line such as `1) "user ..."`, which redis-cli shows on a terminal.
fn listed(line: &str) -> Option<&str> {
    line.trim_start_matches(|letter: char| letter.is_ascii_digit()).strip_prefix(") \"")?.strip_suffix('"')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_read_as_people_save_them_and_other_lines_keep_their_numbers() {
        let text = "# ours\r\n\r\n  USER a\ton  #0f \r 2) \"user b off\"\nuser\n3) \"user c ~\\xc3\"";
        let lines = parse(text);
        assert_eq!(lines[..2], [(3, Ok(("a", vec!["on", "#0f"]))), (4, Ok(("b", vec!["off"])))]);
        assert!(matches!(lines[2..], [(5, Err(_)), (6, Err(_))]), "{lines:?}");
        assert!(begins_with_user(text) && !begins_with_user("*1\r\n$9\r\nuser a on\r\n"));
    }
}
