mod arguments;
mod call;
mod chunked;
mod client;
mod features;
mod signature;
mod xml;
