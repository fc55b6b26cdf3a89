//! `AUTH` and `ACL`.

use super::{Context, admission, error::CommandError, find, has_level, is, number::integer};
use crate::{
    Denial,
    resp::wire::{request::Request, writer::Writer},
};
use shoal_commands::table::{self, Category};
use shoal_node_base::{
    auth::{Auth, Commands, DEFAULT_USER, Identity, LogEntry, Rule, User, Violation, printable},
    limits, tls,
};
use shoal_node_coordinator::operations::ConfigChange;

/// `AUTH [username] password`
pub(super) fn auth(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    match request.len() {
        // Without a password there is nothing that the client can have meant.
        2 if context.frontend.gate.anonymous().is_some() => return Err(CommandError::NoPassword),
        2 => prove(context, DEFAULT_USER.as_bytes(), request.argument(1))?,
        3 => prove(context, request.argument(1), request.argument(2))?,
        _ => return Err(CommandError::Syntax),
    }
    context.writer.ok();
    Ok(())
}

/// Makes the connection that of a user. Where nobody has to prove anything, any password is the default user's.
pub(super) fn prove(context: &mut Context<'_>, name: &[u8], secret: &[u8]) -> Result<(), CommandError> {
    let gate = &context.frontend.gate;
    let anybody = gate.anonymous().filter(|anybody| anybody.name().as_bytes() == name);
    let Some(identity) = anybody.or_else(|| gate.auth.prove(Some(name), secret)) else {
        gate.refuse_password(&printable(name), admission::origin(context.frontend, context.session));
        return Err(CommandError::WrongPassword);
    };
    context.session.identity = Some(identity);
    Ok(())
}

fn check_length(request: &Request) -> Result<(), CommandError> {
    match request.len() > limits::ACL_ARGUMENTS {
        true => Err(CommandError::NotOffered("ACL takes at most 1024 arguments")),
        false => Ok(()),
    }
}

/// `ACL SETUSER username [rule...]`
pub(super) fn set_user(auth: &Auth, request: &Request) -> Result<ConfigChange, CommandError> {
    check_length(request)?;
    let name = changeable(auth, request.argument(2))?;
    let mut user = auth.user(&name).unwrap_or_default();
    let rules = request.arguments().skip(3).map(|word| {
        let applied = known_rule(word).and_then(|rule| user.apply(&rule).map(|()| rule));
        applied.map_err(|why| {
            // Clients log errors, so none repeats a password.
            let shown = if let [sign @ (b'<' | b'#' | b'!'), ..] = word {
                format!("{}...", char::from(*sign))
            } else {
                printable(word)
            };
            CommandError::Acl(format!("Error in ACL SETUSER modifier '{shown}': {why}"))
        })
    });
    Ok(ConfigChange::SetUser {
        rules: rules.collect::<Result<_, _>>()?,
        implicit: auth.implicit_user(&name),
        name,
        files: auth.files(),
    })
}

/// A rule may name a command that only Redis has, so that its lists of rules work unchanged.
fn known_rule(word: &[u8]) -> Result<Rule, &'static str> {
    match Rule::parse(word)? {
        Rule::Commands(_, Commands::Named(name, _)) if table::get(name.as_bytes()).is_none() => {
            Err(Rule::UNKNOWN)
        }
        rule => Ok(rule),
    }
}

/// `ACL DELUSER username...`
pub(super) fn delete_users(auth: &Auth, request: &Request) -> Result<ConfigChange, CommandError> {
    check_length(request)?;
    let names = request.arguments().skip(2).map(|name| match name == DEFAULT_USER.as_bytes() {
        true => Err(CommandError::NotOffered("The 'default' user cannot be removed")),
        false => changeable(auth, name),
    });
    Ok(ConfigChange::DeleteUsers { names: names.collect::<Result<_, _>>()?, files: auth.files() })
}

/// The name, if the cluster may define such a user.
fn changeable(auth: &Auth, name: &[u8]) -> Result<String, CommandError> {
    let text = printable(name);
    if text.as_bytes() != name || text.is_empty() || text.contains(' ') {
        Err(CommandError::NotOffered(
            "Usernames can't contain spaces or control characters, and have 1 to 256 bytes of UTF-8",
        ))
    } else if auth.is_in_files(&text) {
        Err(CommandError::Acl(format!(
            "User '{text}' comes from this node's password_file or tokens_file: change it there"
        )))
    } else {
        Ok(text)
    }
}

/// The subcommands that this node answers alone.
pub(super) fn acl(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    check_length(request)?;
    let (auth, writer, operand) = (&context.frontend.gate.auth, &mut context.writer, request.argument(2));
    match (request.subcommand(), request.len()) {
        ("WHOAMI", 2) => {
            writer.bulk(context.session.identity.as_ref().map_or(DEFAULT_USER, Identity::name).as_bytes())
        }
        ("USERS", 2) => write_all(writer, Vec::from_iter(auth.user_names())),
        ("LIST", 2) => {
            let line = |name: String| Some(format!("user {name} {}", auth.user(&name)?.rules()));
            write_all(writer, auth.user_names().into_iter().filter_map(line).collect());
        }
        ("GETUSER", 3) => match auth.user(&printable(operand)) {
            Some(user) => write_user(writer, &user),
            None => writer.null(),
        },
        ("CAT", 2) => write_all(writer, Category::all().map(|it| it.name().to_owned()).collect()),
        ("CAT", 3) => write_all(writer, commands_of(operand)?),
        ("DRYRUN", 4..) => match dry_run(auth, request.clone())? {
            Some(denial) => writer.bulk(denial.to_string().as_bytes()),
            None => writer.ok(),
        },
        ("GENPASS", 2) => writer.bulk(password(256)?.as_bytes()),
        ("GENPASS", 3) => writer.bulk(password(integer(operand)?)?.as_bytes()),
        ("LOG", 3) if is(operand, "RESET") => {
            auth.log.clear();
            writer.ok();
        }
        ("LOG", 2) => write_log(writer, &auth.log.newest(10)),
        ("LOG", 3) => write_log(writer, &auth.log.newest(integer(operand)?.try_into().unwrap_or(0))),
        ("SAVE", 2) => writer.ok(),
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

fn commands_of(category: &[u8]) -> Result<Vec<String>, CommandError> {
    let unknown = || CommandError::Acl(format!("Unknown category '{}'", printable(category)));
    let category = Category::named(category).ok_or_else(unknown)?;
    let rows = table::offered_with_subcommands().filter(|row| category.contains(row));
    Ok(rows.map(|row| row.name.to_ascii_lowercase()).collect())
}

fn dry_run(auth: &Auth, mut request: Request) -> Result<Option<Denial>, CommandError> {
    let (name, command) = (printable(request.argument(2)), printable(request.argument(3)));
    let user = auth.user(&name).ok_or_else(|| CommandError::Acl(format!("User '{name}' not found")))?;
    request.skip(3);
    let not_found = || CommandError::Acl(format!("Command '{command}' not found"));
    request.command().filter(|row| row.is_offered()).ok_or_else(not_found)?;
    let mut checked = admission::check(&user.permissions, find(&request)?, &request);
    if has_level(&request) {
        request.skip(2);
        checked = checked.and(admission::check(&user.permissions, find(&request)?, &request));
    }
    Ok(checked.err().map(|violation| Denial::Acl(name, violation)))
}

fn password(bits: i64) -> Result<String, CommandError> {
    let bits = usize::try_from(bits).ok().filter(|bits| (1..=4096).contains(bits)).ok_or(CommandError::NotOffered(
        "ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
    ))?;
    let bytes = tls::random_bytes(bits.div_ceil(8))
        .ok_or(CommandError::NotOffered("the system gives no random numbers"))?;
    Ok(hex::encode(bytes)[..bits.div_ceil(4)].to_owned())
}

fn write_all(writer: &mut Writer<'_>, texts: Vec<String>) {
    writer.array(texts.len());
    texts.into_iter().for_each(|text| writer.bulk(text.as_bytes()));
}

fn write_fields(writer: &mut Writer<'_>, fields: &[[&str; 2]]) {
    fields.as_flattened().iter().for_each(|text| writer.bulk(text.as_bytes()));
}

fn write_user(writer: &mut Writer<'_>, user: &User) {
    writer.map(6);
    writer.bulk(b"flags");
    write_all(writer, user.flags());
    writer.bulk(b"passwords");
    write_all(writer, user.hashes());
    let own = &user.permissions;
    write_fields(
        writer,
        &[["commands", &own.command_rules()], ["keys", &own.key_rules()], ["channels", &own.channel_rules()]],
    );
    writer.bulk(b"selectors");
    writer.array(0);
}

fn write_log(writer: &mut Writer<'_>, entries: &[LogEntry]) {
    writer.array(entries.len());
    for LogEntry { user, violation, context, client, count, last } in entries {
        let (reason, object) = match violation {
            None => ("auth", "AUTH"),
            Some(Violation::Command(name)) => ("command", &name[..]),
            Some(Violation::Key(name)) => ("key", &name[..]),
            Some(Violation::Channel(name)) => ("channel", &name[..]),
        };
        writer.map(7);
        writer.bulk(b"count");
        writer.integer(*count as i64);
        write_fields(
            writer,
            &[["reason", reason], ["context", context], ["object", object], ["username", user]],
        );
        writer.bulk(b"age-seconds");
        writer.double(&format!("{:.3}", last.elapsed().as_secs_f64()));
        write_fields(writer, &[["client-info", client]]);
    }
}
