//! A user as `ACL SETUSER` defines it.

use super::{Digest, Permissions, Rule, Scope};
use crate::table::{
    self,
    flags::{FOR_READERS, MAY_WRITE},
};
use std::collections::BTreeSet;
use subtle::ConstantTimeEq as _;

/// The default is a new user: disabled, without a password and without permissions.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct User {
    is_enabled: bool,
    takes_any_password: bool,
    passwords: BTreeSet<Digest>,
    /// The commands, keys and channels that the user may use.
    pub permissions: Permissions,
}

impl User {
    /// Reads [`User::rules`]. A rule that this release does not know might restrict the user, so it disables the user.
    pub fn from_rules(rules: &str) -> Self {
        let mut user = Self::default();
        let read = rules.split(' ').try_for_each(|word| user.apply(&Rule::parse(word.as_bytes())?));
        if read.is_ok() { user } else { Self::default() }
    }

    /// The default user of a node that asks for no password.
    pub fn anybody() -> Self {
        Self::from_rules("on nopass ~* &* +@all")
    }

    /// Describes a user of a file, who has a scope. It leaves out the hash, which stays on its node.
    pub fn with_scope(scope: Scope) -> Self {
        if scope == Scope::Write {
            return Self::from_rules("on ~* &* +@all");
        }
        let exceptions = [('-', MAY_WRITE), ('+', FOR_READERS)].into_iter().flat_map(|(sign, flag)| {
            let commands = table::offered_with_subcommands().filter(move |command| command.has(flag));
            commands.map(move |command| format!(" {sign}{}", command.name))
        });
        Self::from_rules(&format!("on %R~* &* +@all -@write -@admin{}", String::from_iter(exceptions)))
    }

    /// Applies one rule, or changes nothing.
    pub fn apply(&mut self, rule: &Rule) -> Result<(), &'static str> {
        match rule {
            Rule::Enable(is_enabled) => self.is_enabled = *is_enabled,
            Rule::AddPassword(digest) => {
                self.takes_any_password = false;
                self.passwords.insert(*digest);
            }
            Rule::RemovePassword(digest) => {
                self.passwords
                    .take(digest)
                    .ok_or("The password you are trying to remove from the user does not exist")?;
            }
            Rule::NoPassword | Rule::ResetPasswords => {
                self.takes_any_password = *rule == Rule::NoPassword;
                self.passwords.clear();
            }
            Rule::Keys(access, pattern) => self.permissions.add_keys(*access, pattern)?,
            Rule::ResetKeys => self.permissions.keys.clear(),
            Rule::Channels(pattern) => self.permissions.add_channels(pattern)?,
            Rule::ResetChannels => self.permissions.channels.clear(),
            Rule::Commands(allows, commands) => self.permissions.add_commands(*allows, commands),
            Rule::Reset => *self = Self::default(),
            Rule::Ignored => {}
        }
        Ok(())
    }

    /// The user after those of `rules` that apply. A second call changes nothing more, as edits of the ring record require.
    pub fn with(mut self, rules: &[Rule]) -> Self {
        for rule in rules {
            let _ = self.apply(rule);
        }
        self
    }

    /// Whether the user is enabled and needs no password.
    pub fn is_open(&self) -> bool {
        self.is_enabled && self.takes_any_password
    }

    /// Whether the user is enabled and has this password.
    pub fn has_password(&self, digest: &Digest) -> bool {
        self.is_enabled && self.passwords.iter().filter(|own| own.ct_eq(digest).into()).count() > 0
    }

    /// Whether somebody can log in as this user and change the users, and so give it every other right.
    pub fn is_administrator(&self) -> bool {
        self.is_enabled
            && (self.takes_any_password || !self.passwords.is_empty())
            && self.permissions.may_run(table::row("ACL").select(b"SETUSER"), b"SETUSER")
    }

    /// The flags of `ACL GETUSER`.
    pub fn flags(&self) -> Vec<String> {
        let state = if self.is_enabled { "on" } else { "off" };
        [state].into_iter().chain(self.takes_any_password.then_some("nopass")).map(String::from).collect()
    }

    /// The hashes of the passwords, in hexadecimal.
    pub fn hashes(&self) -> Vec<String> {
        self.passwords.iter().map(Digest::hex).collect()
    }

    /// The rules that make a new user this one.
    pub fn rules(&self) -> String {
        let hashes = self.hashes().iter().map(|hash| format!("#{hash}")).collect();
        [self.flags(), hashes, vec![self.permissions.to_string()]].concat().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::glob::Glob;
    use proptest::prelude::*;

    fn rules() -> impl Strategy<Value = Vec<Rule>> {
        let word = "on|off|nopass|reset(|pass|keys|channels)|[<>][ab]|(~|%R~|%W~|&)[a*]{0,2}|[+-](@all|@read|get|acl|acl\\|log)";
        prop::collection::vec(word.prop_map(|word| Rule::parse(word.as_bytes()).unwrap()), 0..12)
    }

    proptest! {
        #[test]
        fn stored_rules_give_the_same_user_and_a_repeated_change_does_nothing(first in rules(), change in rules()) {
            let user = User::default().with(&first).with(&change);
            prop_assert_eq!(&User::from_rules(&user.rules()), &user);
            prop_assert_eq!(user.clone().with(&change), user);
        }

        #[test]
        fn key_patterns_are_globs(pattern in r"[ab*?\[\]\\]{0,4}", key in "[ab*]{0,3}") {
            let may_read = User::from_rules(&format!("~{pattern}")).permissions.may_read(key.as_bytes());
            prop_assert_eq!(may_read, Glob::new(pattern.as_bytes()).is_match(key.as_bytes()));
        }
    }

    #[test]
    fn permissions_include_the_earlier_ones_unless_something_is_taken_away() {
        let before = "~a:* %R~b &news +@list +client|id";
        let includes = |change| {
            let [now, before] = [format!("{before} {change}").as_str(), before].map(User::from_rules);
            now.permissions.includes(&before.permissions)
        };
        for grant in ["", "~c", "%W~b", "allkeys", "&more", "allchannels", "+@hash", "+@all", "-get"] {
            assert!(includes(grant), "{grant}");
        }
        for loss in
            ["resetkeys ~a:*", "resetkeys %R~a:* ~b", "resetchannels", "-blpop", "-@slow", "-client|id"]
        {
            assert!(!includes(loss), "{loss}");
        }
    }

    #[test]
    fn unknown_rules_and_commands_permit_nothing() {
        assert_eq!(User::from_rules("on nopass +@all db=1"), User::default());
        for (rules, expected) in
            [("+@all", true), ("+new", true), ("+@read +@slow", false), ("+@all -@admin", false)]
        {
            let permissions = User::from_rules(rules).permissions;
            assert_eq!(permissions.may_run(&table::Command::unknown("NEW"), b""), expected, "{rules}");
        }
    }
}
