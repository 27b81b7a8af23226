//! Connects the table of flags to the command line: it generates the arguments of the cluster's settings, and collects what was given.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches, value_parser};
use protocol::retention_syntax;
use settings::table::{self, SERVICE_CIDR};
use settings::{Flag, Flags, Kind, Setting};

/// The argument of one of the cluster's settings. Its id is its flag.
pub fn argument(setting: &'static Setting) -> Arg {
    let flag = Arg::new(setting.flag)
        .long(setting.flag)
        .help(setting.description())
        .requires_all(setting.requires)
        .conflicts_with_all(setting.excludes)
        // kube-apiserver's name.
        .aliases((*setting == SERVICE_CIDR).then_some("service-cluster-ip-range"));
    let Some(name) = setting.kind.value_name() else {
        return flag.action(ArgAction::SetTrue);
    };

    let check = |text: &str| {
        setting
            .kind
            .parse(&[text.to_owned()])
            .map(|_| text.to_owned())
    };
    let flag = flag.value_name(name).value_parser(check);
    match setting.kind {
        Kind::Bool => flag
            .value_parser(value_parser!(bool))
            .num_args(0..=1)
            .default_missing_value("true"),
        Kind::List { .. } | Kind::Repeated { .. } => flag.action(ArgAction::Append),
        _ => flag,
    }
}

/// The flags of the table that were given. It must be the first field of its command, because parsing the others consumes their values.
#[derive(Default)]
pub struct Given {
    /// On the command line or in its `--config` file.
    pub flags: Flags,
    pub from_environment: Flags,
}

impl FromArgMatches for Given {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given = Self::default();
        for id in matches.ids().map(clap::Id::as_str) {
            let Some(flag) = table::flag(&id.replace('_', "-")) else {
                continue;
            };
            let flags = match matches.value_source(id) {
                Some(ValueSource::CommandLine) => &mut given.flags,
                Some(ValueSource::EnvVariable) => &mut given.from_environment,
                _ => continue,
            };

            // A switch has the raw value `true`.
            let is_switch = matches.try_get_one::<bool>(id).is_ok() && !takes_a_bool(flag);
            let raw = matches
                .get_raw(id)
                .filter(|_| !is_switch)
                .into_iter()
                .flatten();
            let texts = raw.map(|it| it.to_string_lossy().into_owned());
            flags.insert(flag, canonical(flag, texts.collect())?);
        }
        Ok(given)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Args for Given {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

fn takes_a_bool(flag: &Flag) -> bool {
    flag.name == "manual-upgrade"
        || flag
            .setting()
            .is_some_and(|it| matches!(it.kind, Kind::Bool))
}

/// As release 0.6 reads them, and independent of the working directory. The command line has checked them.
fn canonical(flag: &Flag, mut texts: Vec<String>) -> Result<Vec<String>, clap::Error> {
    for text in texts.iter_mut().filter(|it| flag.is_path && *it != "-") {
        *text = std::path::absolute(&*text)?.display().to_string();
    }

    if let Some(Setting { kind, .. }) = flag.setting() {
        return Ok(kind.parse(&texts).map_or(texts, |value| kind.texts(&value)));
    }
    // Release 0.6 takes no value for it.
    if flag.name == "manual-upgrade" && texts == ["true"] {
        return Ok(Vec::new());
    }
    if flag.name == "disk-reserve" {
        let reserves = texts.iter().flat_map(|it| super::tunables::reserve(it));
        return Ok(reserves.map(|it| it.to_string()).collect());
    }
    if flag.name.ends_with("history-retention") {
        let retention = texts.iter().flat_map(|it| retention_syntax::parse(it));
        return Ok(retention.map(|it| it.to_string()).collect());
    }
    Ok(texts)
}
