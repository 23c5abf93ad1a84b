//! One board that is killed, loses its power, or meets a faulty world.

mod damage;
mod faults;
mod host;
mod http;
mod http_egress;
mod kill;
mod power;
