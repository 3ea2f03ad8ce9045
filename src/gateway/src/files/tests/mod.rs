mod conditions;
mod description;
mod digests;
mod incoming;
mod ranges;
