//! A JSON file of the agent's that must survive a crash of the machine. It is replaced atomically.

use std::fs;
use std::io;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The default if there is no file.
pub fn load<T: Default + DeserializeOwned>(path: &Path) -> io::Result<T> {
    match fs::read(path) {
        Ok(json) => serde_json::from_slice(&json).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        Err(error) => Err(error),
    }
}

pub fn save(path: &Path, state: &impl Serialize) -> Result<(), String> {
    let json = serde_json::to_vec(state).map_err(io::Error::other);
    json.and_then(|json| atomic_file::write(path, &json, atomic_file::DEFAULT_MODE))
        .map_err(|error| format!("failed to write {}: {error}", path.display()))
}
