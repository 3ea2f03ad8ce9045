mod conditions;
mod description;
mod digests;
mod ranges;
